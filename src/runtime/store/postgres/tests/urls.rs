//! The reading of connection strings. Nothing here connects.

use crate::error::StoreError;
use crate::runtime::store::postgres::settings::{Roots, Settings, SslMode};

fn read(url: &str, variables: &[(&str, &str)]) -> Result<Settings, StoreError> {
    Settings::read(url, |name| variables.iter().find(|(set, _)| *set == name).map(|(_, value)| value.to_string()))
}

/// Compares the user, the password, the hosts and the database.
#[track_caller]
fn check(url: &str, variables: &[(&str, &str)], expected: &str) {
    let Settings { login, hosts, .. } = read(url, variables).unwrap();
    let hosts = Vec::from_iter(hosts.iter().map(|host| format!("{}:{}", host.name, host.port))).join(",");
    let user = login.get_user().unwrap_or("-");
    let database = login.get_dbname().unwrap_or("-");
    assert_eq!(format!("{user} {} {hosts} {database}", login.get_password().unwrap_or(b"-").escape_ascii()), expected);
}

#[test]
fn both_forms_mean_what_they_do_in_libpq() {
    check("postgres://app@db/shop", &[], "app - db:5432 shop");
    check("postgresql://a%40b:p%2F%3Aw@one:1,[::1]:2,three/d%20b", &[], "a@b p/:w one:1,::1:2,three:5432 d b");
    check("postgres://app:50%zz%25@db/shop", &[], "app 50%zz% db:5432 shop");
    check("postgres://app:p?w@x:y@db", &[], "app p?w@x:y db:5432 -");
    check("postgres://%2Frun%2Fpg/shop", &[], "- - /run/pg:5432 shop");
    check("postgres:///shop?host=/run/pg&port=7&user=a@b", &[], "a@b - /run/pg:7 shop");
    check("postgres://db?user=a@b", &[], "a@b - db:5432 -");
    check(r"host=a,b port = 6 password='x \' y' user=a\ b", &[], r"a b x \' y a:6,b:6 -");
    check("hostaddr=127.0.0.1", &[], "- - 127.0.0.1:5432 -");
}

#[test]
fn variables_supply_what_the_url_leaves_out() {
    let variables = [("PGHOST", "h"), ("PGPORT", "1"), ("PGUSER", "u"), ("PGPASSWORD", "p"), ("PGDATABASE", "d")];
    check("postgres://", &variables, "u p h:1 d");
    check("postgres://app@db/shop", &variables, "app p db:1 shop");
}

#[test]
fn parameters_of_hosted_databases_are_accepted() {
    for query in [
        "sslmode=require&channel_binding=require&options=endpoint%3Dep-1",
        "pgbouncer=true&connection_limit=1&supa=base-pooler.x",
        "sslmode=verify-full&sslrootcert=system&sslnegotiation=direct",
        "ssl=true&target_session_attrs=read-write&keepalives=1&gssencmode=disable",
    ] {
        assert!(read(&format!("postgres://app@db/shop?{query}"), &[]).is_ok(), "{query}");
    }
}

#[test]
fn the_spellings_of_sqlx_are_understood() {
    let query =
        "ssl-mode=VERIFY-CA&ssl-root-cert=a&ssl-cert=b&ssl-key=c&options=-c%20x%3D1&options[search_path]=d,%20e";
    let settings = read(&format!("postgres://db?{query}"), &[]).unwrap();
    assert_eq!((settings.ssl_mode, settings.roots), (SslMode::VerifyCa, Roots::File("a".into())));
    assert_eq!(settings.identity, Some(("b".into(), "c".into())));
    assert_eq!(settings.login.get_options(), Some(r"-c x=1 -c search_path=d,\ e"));
}

#[test]
fn root_certificates_decide_what_is_verified() {
    let verification = |text| read(text, &[]).map(|settings| (settings.ssl_mode, settings.roots)).ok();
    assert_eq!(verification("host=db"), Some((SslMode::Prefer, Roots::None)));
    assert_eq!(verification("sslmode=require sslrootcert=a"), Some((SslMode::Require, Roots::File("a".into()))));
    assert_eq!(verification("sslrootcert=system"), Some((SslMode::VerifyFull, Roots::System)));
    assert_eq!(verification("sslmode=require sslrootcert=system"), None);
    assert_eq!(verification("sslmode=verify-full"), None);
}

#[test]
fn no_error_quotes_a_piece_of_the_password() {
    for url in [
        "postgres://app:secret/secret@db/shop",
        "postgres://app:12/secret@db/shop",
        "postgres://app:secret?secret=secret@db/shop",
        "postgres://app:12?secret=secret@db/shop",
        "postgres://app:secret%ff@db",
        "postgres://app:secret%00@db",
        "postgres://app:secret",
        "postgres://[secret",
        "postgres://db?password=secret&secret",
        "postgres://db?password=secret&secret=secret",
        "postgres://db?sslmode=secret",
        "postgres://db?schema=secret!",
        "postgres://db?connect_timeout=secret",
        "postgres://db?sslcrl=secret",
        "host=db password=secret secret",
        "host=db password=secret secret user=app",
        "host=db password='secret",
        "user= password=secret",
        "dbname=postgres://app:secret@db",
        "host=a,b port=1,2,3 password=secret",
    ] {
        let Err(error @ StoreError::Config(_)) = read(url, &[]) else { panic!("{url} was accepted") };
        assert!(!format!("{error} {error:?}").contains("secret"), "{error}");
    }
    let error = read("postgres://db?schema=a&sslmod=require", &[]).err().unwrap().to_string();
    assert!(error.contains("parameter 2 of the URL is unknown (did you mean sslmode?)"), "{error}");
}
