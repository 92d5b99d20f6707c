//! Logins, rights, TLS, and several hosts.

use std::assert_matches;

use rustls::CertificateError;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::*;
use crate::runtime::store::postgres::certificate::Version1;

/// Connects, and compares how that ends: with `TLS`, `plain`, or the name of an error.
async fn check(parameters: &str, expected: &str) {
    check_at(PRIMARY, parameters, expected).await;
}

async fn check_at(server: &str, parameters: &str, expected: &str) {
    let name = unique_name();
    let result = Store::connect(with(&format!("application_name={name} {parameters}"))).await;
    let is_encrypted = format!(
        "SELECT coalesce(bool_or(ssl), false) FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE application_name = '{name}'"
    );
    let found = match &result {
        Ok(_) if value(&client(&required(server)).await, &is_encrypted).await == "t" => "TLS".to_owned(),
        Ok(_) => "plain".to_owned(),
        Err(error) => format!("{error:?}"),
    };
    assert!(found.starts_with(expected), "{parameters}: {found}");
    assert!(!format!("{result:?}").contains("-password"), "{result:?}");
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn each_refusal_has_its_error() {
    for server in [PRIMARY, PGBOUNCER].map(|server| format!("port={}", port(server))) {
        check(&format!("{server} password=wrong-password"), "Authentication").await;
        check(&format!("{server} user=nobody"), "Authentication").await;
        check(&format!("{server} dbname=missing"), "NoDatabase").await;
    }
    let url = format!("postgres://haulout@127.0.0.1:{}/haulout", port(PRIMARY));
    assert_matches!(Store::connect(url).await, Err(StoreError::Authentication(_)));
    check(&format!("port={}", port(STANDBY)), "ReadOnly").await;
    check("host=DIR/missing", "Unreachable").await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    check(&format!("port={} connect_timeout=1", silent.local_addr().unwrap().port()), "Unreachable").await;
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn each_sslmode_means_what_it_does_in_libpq() {
    for role in ["only_tls", "never_tls", "by_certificate"] {
        create_role(role, "SUPERUSER").await;
    }
    let pooler = port(PGBOUNCER);
    let standby = port(STANDBY);
    for (parameters, expected) in [
        ("", "TLS"),
        ("host=DIR sslmode=require", "plain"),
        ("sslmode=disable", "plain"),
        ("sslmode=disable user=only_tls", "Authentication"),
        ("sslmode=allow", "plain"),
        ("sslmode=allow user=only_tls", "TLS"),
        ("sslmode=prefer user=never_tls", "plain"),
        ("sslmode=require channel_binding=require", "TLS"),
        ("sslmode=require user=never_tls", "Authentication"),
        ("sslrootcert=DIR/other.crt", "Tls"),
        ("sslmode=disable sslrootcert=DIR/other.crt", "plain"),
        ("sslmode=require sslrootcert=DIR/other.crt", "Tls"),
        (&format!("sslmode=require port={pooler}"), "Tls"),
        ("sslmode=verify-ca sslrootcert=DIR/ca.crt", "TLS"),
        ("sslmode=verify-ca sslrootcert=DIR/other.crt", "Tls"),
        ("sslmode=verify-ca sslrootcert=DIR/missing.crt", "Config"),
        ("sslmode=verify-ca sslrootcert=DIR/users.txt", "Config"),
        ("sslmode=verify-full sslrootcert=DIR/ca.crt", "Tls"),
        ("sslmode=verify-full sslrootcert=DIR/ca.crt host=localhost hostaddr=127.0.0.1", "TLS"),
        ("sslrootcert=system host=localhost hostaddr=127.0.0.1", "Tls"),
        ("user=by_certificate sslcert=DIR/client.crt sslkey=DIR/client.key", "TLS"),
        ("user=by_certificate sslmode=require", "Authentication"),
        // The standby's certificate is self-signed, and it is refused only after the handshake.
        (
            &format!("port={standby} sslmode=verify-full sslrootcert=DIR/other.crt host=localhost hostaddr=127.0.0.1"),
            "ReadOnly",
        ),
        (&format!("port={standby} sslmode=verify-ca sslrootcert=DIR/ca.crt"), "Tls"),
    ] {
        check(parameters, expected).await;
    }
}

/// Method: the server without a standby has a certificate of version 1, and only TLS 1.2.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn old_certificates_and_protocol_versions_mean_what_they_do_in_libpq() {
    create_role("by_certificate", "SUPERUSER").await;
    for (parameters, expected) in [
        ("", "TLS"),
        ("sslmode=require channel_binding=require", "TLS"),
        ("sslmode=verify-ca sslrootcert=DIR/ca.crt", "TLS"),
        ("sslmode=verify-ca sslrootcert=DIR/other.crt", "Tls"),
        ("sslmode=verify-full sslrootcert=DIR/ca.crt", "Tls"),
        ("sslmode=verify-full sslrootcert=DIR/ca.crt host=localhost hostaddr=127.0.0.1", "TLS"),
        ("sslmode=require ssl_min_protocol_version=TLSv1.2", "TLS"),
        ("sslmode=require ssl_min_protocol_version=TLSv1.3", "Tls"),
        ("ssl_min_protocol_version=TLSv1.3", "Tls"),
        ("ssl_min_protocol_version=TLSv1.3 ssl_max_protocol_version=TLSv1.2", "Config"),
    ] {
        check_at(NO_STANDBY, &format!("port={} {parameters}", port(NO_STANDBY)), expected).await;
    }
    check("user=by_certificate sslcert=DIR/client-v1.crt sslkey=DIR/client-v1.key", "TLS").await;
    check("user=by_certificate sslcert=DIR/client-v1.crt sslkey=DIR/server-v1.key", "Config").await;
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn pem_files_may_be_utf_16_or_have_remarks_in_latin_1() {
    create_role("by_certificate", "SUPERUSER").await;
    let directory = std::path::PathBuf::from(required("HAULOUT_TEST_POSTGRES_DIR"));
    for name in ["ca.crt", "client.crt", "client.key"] {
        let text = std::fs::read_to_string(directory.join(name)).unwrap();
        let on_windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let wide = Vec::from_iter(on_windows.encode_utf16().flat_map(u16::to_le_bytes));
        std::fs::write(directory.join(format!("wide-{name}")), wide).unwrap();
        std::fs::write(directory.join(format!("latin-{name}")), [b"Caf\xe9\n", text.as_bytes()].concat()).unwrap();
    }
    for form in ["wide", "latin"] {
        let identity = format!("user=by_certificate sslcert=DIR/{form}-client.crt sslkey=DIR/{form}-client.key");
        check(&format!("sslmode=verify-ca sslrootcert=DIR/{form}-ca.crt {identity}"), "TLS").await;
    }
}

#[test]
#[ignore = "needs .ci/postgres"]
fn a_version_1_certificate_must_be_intact_and_current() {
    let read =
        |name| CertificateDer::from_pem_file(format!("{}/{name}", required("HAULOUT_TEST_POSTGRES_DIR"))).unwrap();
    let own = read("server-v1.crt").to_vec();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(read("ca.crt")).unwrap();
    #[allow(deprecated, reason = "haulout uses this provider")]
    let algorithms = rustls::crypto::ring::default_provider().signature_verification_algorithms.all;
    let check = |der: &[u8], seconds| {
        let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        Version1::parse(der).map(|own| own.check_issuer(&roots.roots, algorithms, now))
    };
    let now = UnixTime::now().as_secs();
    let week = 7 * 86_400;
    assert_eq!(check(&own, now), Some(Ok(())));
    assert_eq!(check(&own, now - week), Some(Err(CertificateError::NotValidYet)));
    assert_eq!(check(&own, now + week), Some(Err(CertificateError::Expired)));
    assert_eq!(check(&read("server.crt"), now), None);
    let mut renamed = own.clone();
    renamed[own.windows(9).position(|text| text == b"localhost").unwrap()] = b'x';
    assert_eq!(check(&renamed, now), Some(Err(CertificateError::UnknownIssuer)));
    assert!((0..own.len()).all(|len| check(&own[..len], now).is_none()));
    assert!(!Version1::parse(&own).unwrap().has_signed(b"message", &[1; 256], algorithms));
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_full_server_and_an_old_one_get_the_right_advice() {
    let name = unique_name();
    create_role(&name, "CONNECTION LIMIT 0").await;
    check(&format!("user={name}"), "TooManyConnections").await;
    // This function takes the place of the built-in one.
    let function = "current_setting(name text) RETURNS text LANGUAGE sql AS \
                    $$ SELECT CASE name WHEN 'server_version_num' THEN '120022' ELSE pg_catalog.current_setting(name) END $$";
    admin().await.batch_execute(&format!("CREATE SCHEMA {name}; CREATE FUNCTION {name}.{function}")).await.unwrap();
    let too_old = "Config (the store is not configured correctly: the server is PostgreSQL 12,";
    check(&format!("options='-c search_path={name},pg_catalog'"), too_old).await;
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn the_host_that_accepts_writes_is_chosen() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let ports = format!("1,{},{},{}", listener.local_addr().unwrap().port(), port(STANDBY), port(PRIMARY));
    let hosts = format!("host=DIR,127.0.0.1,127.0.0.1,127.0.0.1 port={ports} connect_timeout=600");
    let scope = tokio::time::timeout(PATIENCE, Scope::connect(with(&hosts))).await;
    scope.expect("the silent host held up the others").snapshot().await;
    check(&format!("{hosts} connect_timeout=3 password=wrong-password"), "Authentication").await;
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn the_error_of_a_login_has_the_cause_for_each_host() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let silent = listener.local_addr().unwrap().port();
    let standby = port(STANDBY);
    let hosts =
        format!("host=DIR,127.0.0.1,db hostaddr=,127.0.0.1,127.0.0.1 port=1,{silent},{standby} connect_timeout=3");
    let error = Store::connect(with(&hosts)).await.unwrap_err().to_string();
    let causes = format!(
        "port 1: No such file or directory (os error 2); 127.0.0.1 port {silent}: no answer within connect_timeout; \
         db port {standby} at 127.0.0.1: it is a standby, or read-only): connect to the primary, or start or promote one"
    );
    assert!(error.ends_with(&causes), "{error}");
}

/// Method: the grants are taken from the manual.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn the_documented_grants_suffice() {
    let name = unique_name();
    let admin = admin().await;
    let parameters = format!("user={name} schema={name}");
    create_role(&name, "").await;
    check(&parameters, "Permission").await;
    for _ in 0..2 {
        admin.batch_execute(&Store::schema_sql(&name).unwrap()).await.unwrap();
    }
    check(&parameters, "Permission").await;
    let grants =
        include_str!("../../../../../docs/store-databases.md").lines().filter(|line| line.starts_with("GRANT"));
    admin.batch_execute(&grants.collect::<String>().replace("haulout", &name).replace("app", &name)).await.unwrap();
    let scope = Scope::connect(with(&parameters)).await;
    for operation in one_of_each_operation() {
        scope.run(operation).await.unwrap();
    }
    admin.batch_execute(&format!("REVOKE ALL ON {name}.slots FROM {name}")).await.unwrap();
    assert_matches!(scope.run(Operation::List(None)).await, Err(StoreError::Permission(_)));
}

/// Method: a trigger changes the session's settings, or raises the server's error, when a scope is written.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn errors_of_an_open_connection_are_handled() {
    let place = Place::postgres(PRIMARY);
    let url = place.url() + "&options=-c%20synchronous_commit%3Doff";
    let scope = Scope::connect(url).await;
    let on_write = async |body: &str| {
        let function = format!(
            "CREATE OR REPLACE FUNCTION @hook() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {body}; RETURN NEW; END $$"
        );
        let trigger = "DROP TRIGGER IF EXISTS hook ON @scopes; CREATE TRIGGER hook AFTER UPDATE ON @scopes EXECUTE FUNCTION @hook()";
        place.sql(&format!("{function}; {trigger}")).await;
        scope.run(write(Vec::new())).await
    };
    on_write("ASSERT current_setting('synchronous_commit') = 'on'").await.unwrap();
    assert_matches!(on_write("RAISE disk_full").await, Err(StoreError::DiskFull(_)));
    assert_matches!(on_write("RAISE read_only_sql_transaction").await, Err(StoreError::ReadOnly(_)));
    let terminate = "PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(1)";
    assert_matches!(on_write(terminate).await, Err(StoreError::Unreachable(_)));
    // The second write finds its connection read-only, as after a failover, and succeeds on a new one.
    on_write("SET default_transaction_read_only = on").await.unwrap();
    on_write("NULL").await.unwrap();
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_stricter_default_isolation_causes_no_errors() {
    let url = with(r"options='-c default_transaction_isolation=repeatable\\ read'");
    let node = |url: String, writer| async move {
        let scope = Scope::connect(url).await;
        for n in 1..=20 {
            scope.run(write(vec![start(&format!("{writer}-{n}"), dot(writer, n))])).await.unwrap();
        }
        scope
    };
    let scopes = JoinSet::from_iter((1..=4).map(|writer| node(url.clone(), writer))).join_all().await;
    assert_eq!(scopes[0].snapshot().await.rows.unwrap().len(), 80);
}

/// Goal: a pooler that gives its backend away at the end of a transaction drops no answer. Method: a login, and a statement that fails and
/// is followed by an installation, because an old backup was restored.
#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn a_connection_has_one_transaction_at_a_time() {
    let proxy = Proxy::to(PRIMARY);
    proxy.delays_ready.store(true, Relaxed);
    let place = Place::postgres(PRIMARY);
    place.restore_with(0).await;
    let parameters = format!("port={} sslmode=disable", proxy.port);
    let store = Watched::connect(PRIMARY, place.schema(), &parameters).await;
    place.restore_over(0).await;
    store.scope.run(Operation::Probe).await.unwrap();
    store.scope.save_cart("cart", 1).await;
    assert_eq!(proxy.overlaps.load(Relaxed), 0);
}
