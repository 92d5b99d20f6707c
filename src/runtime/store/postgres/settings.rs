//! The meaning of the connection parameters and of the `PG*` variables, after libpq.
//!
//! Users paste the URL that their other drivers or their provider use, and it must connect to the same server with the same checks. So a
//! parameter is read, or ignored because it is known not to matter, or refused.
//!
//! No error quotes a value or an unknown name, and [`Settings`] does not implement `Debug`, so that a password cannot leak.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio_postgres::config::{ChannelBinding, SslNegotiation};

use super::url;
use crate::config::suggest::nearest;
use crate::proto::store::transactions::Result;
use crate::runtime::store::{invalid, schema};

/// The parameters that are read, and their variables.
const KNOWN: [(&str, &str); 26] = [
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("port", "PGPORT"),
    ("dbname", "PGDATABASE"),
    ("user", "PGUSER"),
    ("password", "PGPASSWORD"),
    ("options", "PGOPTIONS"),
    ("application_name", "PGAPPNAME"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("target_session_attrs", "PGTARGETSESSIONATTRS"),
    ("gssencmode", "PGGSSENCMODE"),
    ("sslmode", "PGSSLMODE"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION"),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION"),
    ("sslcrl", "PGSSLCRL"),
    ("sslcrldir", "PGSSLCRLDIR"),
    ("service", "PGSERVICE"),
    ("require_auth", "PGREQUIREAUTH"),
    ("requirepeer", "PGREQUIREPEER"),
    ("passfile", ""),
    ("schema", ""),
];

/// Ignoring one of these would connect elsewhere, or with fewer checks, than the user has asked for.
const UNSUPPORTED: [&str; 6] = ["sslcrl", "sslcrldir", "service", "require_auth", "requirepeer", "passfile"];

/// Parameters for other drivers, pools and consoles, which the URLs of hosted databases contain.
const IGNORED: &str = "client_encoding fallback_application_name keepalives keepalives_idle keepalives_interval \
    keepalives_count tcp_user_timeout load_balance_hosts sslcompression sslsni pgbouncer supa connection_limit \
    pool_timeout pool_mode pool_max_conns pool_min_conns statement_cache_size statement-cache-capacity uselibpqcompat";

/// libpq waits for ever by default, which would hang a service at start-up.
const CONNECT_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// Where Debian and Red Hat, and then other builds of PostgreSQL, have their Unix socket.
const SOCKET_DIRECTORIES: [&str; 2] = ["/var/run/postgresql", "/tmp"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SslMode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

/// The certificates that a server's must lead to.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Roots {
    /// The server's certificate is not checked.
    None,
    System,
    File(PathBuf),
}

/// One server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Host {
    /// A host name, an IP address, or the directory of a Unix socket.
    pub(super) name: String,
    /// The address to use instead of looking up the name.
    pub(super) addr: Option<IpAddr>,
    pub(super) port: u16,
}

pub(super) struct Settings {
    pub(super) hosts: Vec<Host>,
    /// What is sent when a connection opens.
    pub(super) login: tokio_postgres::Config,
    pub(super) connect_timeout: Duration,
    pub(super) ssl_mode: SslMode,
    pub(super) roots: Roots,
    /// The minor versions of TLS 1 that may be used.
    pub(super) tls_versions: RangeInclusive<u8>,
    /// The files of the client's certificate and of its key.
    pub(super) identity: Option<(PathBuf, PathBuf)>,
    pub(super) schema: String,
}

impl Settings {
    /// Reads a connection string. Variables supply what it leaves out.
    pub(super) fn read(text: &str, variable: impl Fn(&str) -> Option<String>) -> Result<Settings> {
        let values = Values::read(text, &variable)?;
        if let Some(name) = UNSUPPORTED.into_iter().find(|name| values.get(name).is_some()) {
            return Err(invalid(format!("{name} is not supported: remove the parameter, or unset its PG variable")));
        }
        values.choice("target_session_attrs", &[("any", ()), ("read-write", ()), ("primary", ())])?;
        values.choice("gssencmode", &[("disable", ()), ("prefer", ())])?;
        let schema = values.get("schema").unwrap_or("haulout").to_owned();
        schema::check_name(&schema)?;
        let connect_timeout = match values.get("connect_timeout").map(str::parse::<u16>) {
            None | Some(Ok(0)) => CONNECT_TIMEOUT_DEFAULT,
            Some(Ok(seconds)) => Duration::from_secs(seconds.into()),
            Some(Err(_)) => return Err(invalid("connect_timeout must be a number of seconds")),
        };

        let (ssl_mode, roots) = values.verification(variable("HOME"))?;
        let identity = match (values.get("sslcert"), values.get("sslkey")) {
            (Some(certificate), Some(key)) => Some((certificate.into(), key.into())),
            (None, None) => None,
            _ => return Err(invalid("sslcert and sslkey must be set together")),
        };
        let login = values.login(ssl_mode)?;
        let tls_versions = values.tls_versions()?;
        Ok(Settings { hosts: values.hosts()?, login, connect_timeout, ssl_mode, roots, tls_versions, identity, schema })
    }
}

/// The parameters that are set and not empty.
struct Values(BTreeMap<&'static str, String>);

impl Values {
    fn read(text: &str, variable: impl Fn(&str) -> Option<String>) -> Result<Values> {
        let mut values = BTreeMap::new();
        for (name, variable_name) in KNOWN {
            if !variable_name.is_empty()
                && let Some(value) = variable(variable_name)
            {
                values.insert(name, value);
            }
        }

        let (implied, named) = url::parse(text)?;
        // An error names a parameter by its position, because an unknown name may be a piece of the password. Implied ones are all known.
        let implied = implied.into_iter().map(|parameter| (0, parameter));
        for (position, (name, value)) in implied.chain((1..).zip(named)) {
            let (name, value) = match (&*name, &*value) {
                // The JDBC form, which libpq accepts too.
                ("ssl", "true") => ("sslmode", "require".to_owned()),
                // The spellings of sqlx.
                ("ssl-mode", _) => ("sslmode", value),
                ("ssl-root-cert" | "ssl-ca", _) => ("sslrootcert", value),
                ("ssl-cert", _) => ("sslcert", value),
                ("ssl-key", _) => ("sslkey", value),
                (name, _) => match name.strip_prefix("options[").and_then(|rest| rest.strip_suffix(']')) {
                    Some(setting) => ("options", with_setting(values.get("options"), setting, &value)),
                    None => (name, value),
                },
            };
            let names = KNOWN.map(|(name, _)| name);
            match names.into_iter().find(|known| *known == name) {
                Some(_) if value.is_empty() => {}
                Some(name) => {
                    values.insert(name, value);
                }
                None if IGNORED.split_whitespace().any(|ignored| ignored == name) => {}
                None => {
                    let hint =
                        nearest(name, names).map(|meant| format!(" (did you mean {meant}?)")).unwrap_or_default();
                    return Err(invalid(format!(
                        "parameter {position} of the URL is unknown{hint}: correct or remove it"
                    )));
                }
            }
        }

        // In `user= password=x` the user is `password=x`, and the server would quote it in its error.
        let is_misplaced = |value: &str| value.contains("password=") || value.contains("://");
        for (name, value) in &values {
            if value.contains('\0') || (*name != "password" && is_misplaced(value)) {
                return Err(invalid(format!("{name} contains NUL, a URL or a password: check the separators")));
            }
        }
        Ok(Values(values))
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    fn list(&self, name: &str) -> Vec<&str> {
        self.get(name).map(|list| list.split(',').map(str::trim).collect()).unwrap_or_default()
    }

    fn choice<T: Copy>(&self, name: &str, choices: &[(&str, T)]) -> Result<Option<T>> {
        let Some(value) = self.get(name) else { return Ok(None) };
        if let Some((_, choice)) = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(value)) {
            return Ok(Some(*choice));
        }
        let names = Vec::from_iter(choices.iter().map(|(name, _)| *name)).join(", ");
        Err(invalid(format!("{name} must be one of {names}")))
    }

    fn hosts(&self) -> Result<Vec<Host>> {
        let names = self.list("host");
        let addrs = self.list("hostaddr");
        let ports = self.list("port");
        let count = names.len().max(addrs.len()).max(1);
        if ![0, count].contains(&names.len())
            || ![0, count].contains(&addrs.len())
            || ![0, 1, count].contains(&ports.len())
        {
            return Err(invalid("host, hostaddr and port must be lists of the same length, or there must be one port"));
        }

        let host = |at: usize| {
            let name = names.get(at).copied().filter(|name| !name.is_empty());
            let addr = addrs.get(at).copied().filter(|addr| !addr.is_empty());
            let port = ports.get(at).or(ports.first()).filter(|port| !port.is_empty());

            let port = match port.map(|port| port.parse::<u16>()) {
                None => 5432,
                Some(Ok(port @ 1..)) => port,
                Some(_) => return Err(invalid("port must be a number from 1 to 65535")),
            };
            let name = name.or(addr).unwrap_or_else(|| default_host(port)).to_owned();
            let addr = addr.map(str::parse).transpose().map_err(|_| invalid("hostaddr must be an IP address"))?;
            Ok(Host { name, addr, port })
        };
        (0..count).map(host).collect()
    }

    /// As in libpq, a file of roots is used in every mode that may encrypt, and `~/.postgresql/root.crt` is the default if it exists.
    fn verification(&self, home: Option<String>) -> Result<(SslMode, Roots)> {
        use SslMode::{Allow, Disable, Prefer, Require, VerifyCa, VerifyFull};
        let modes = [
            ("disable", Disable),
            ("allow", Allow),
            ("prefer", Prefer),
            ("require", Require),
            ("verify-ca", VerifyCa),
            ("verify-full", VerifyFull),
        ];
        let default = home.map(|home| Path::new(&home).join(".postgresql/root.crt")).filter(|file| file.exists());
        match (self.choice("sslmode", &modes)?, self.get("sslrootcert")) {
            (None | Some(VerifyFull), Some("system")) => Ok((VerifyFull, Roots::System)),
            (_, Some("system")) => Err(invalid("sslrootcert=system needs sslmode=verify-full")),
            (Some(Disable), _) => Ok((Disable, Roots::None)),
            (mode, file) => match (mode.unwrap_or(Prefer), file.map(PathBuf::from).or(default)) {
                (mode, Some(file)) => Ok((mode, Roots::File(file))),
                (VerifyCa | VerifyFull, None) => Err(invalid(
                    "this sslmode needs root certificates: set sslrootcert to a PEM file, or to system for a public authority",
                )),
                (mode, None) => Ok((mode, Roots::None)),
            },
        }
    }

    /// rustls has nothing older than TLS 1.2.
    fn tls_versions(&self) -> Result<RangeInclusive<u8>> {
        let versions = [("TLSv1", 2), ("TLSv1.1", 2), ("TLSv1.2", 2), ("TLSv1.3", 3)];
        let min = self.choice("ssl_min_protocol_version", &versions)?.unwrap_or(2);
        let max = self.choice("ssl_max_protocol_version", &versions[2..])?.unwrap_or(3);
        if min > max {
            return Err(invalid("ssl_min_protocol_version must not be above ssl_max_protocol_version"));
        }
        Ok(min..=max)
    }

    fn login(&self, ssl_mode: SslMode) -> Result<tokio_postgres::Config> {
        use ChannelBinding::{Disable, Prefer, Require};
        let mut login = tokio_postgres::Config::new();
        // Without the parameter `user`, tokio-postgres asks the system for the user's name.
        if let Some(user) = self.get("user") {
            login.user(user);
        }
        if let Some(password) = self.get("password") {
            login.password(password);
        }
        if let Some(name) = self.get("dbname") {
            login.dbname(name);
        }
        if let Some(options) = self.get("options") {
            login.options(options);
        }
        login.application_name(self.get("application_name").unwrap_or("haulout"));

        let binding =
            self.choice("channel_binding", &[("disable", Disable), ("prefer", Prefer), ("require", Require)])?;
        login.channel_binding(binding.unwrap_or(Prefer));
        if self.choice("sslnegotiation", &[("postgres", false), ("direct", true)])? == Some(true) {
            if ssl_mode < SslMode::Require {
                return Err(invalid("sslnegotiation=direct needs sslmode=require or stricter"));
            }
            login.ssl_negotiation(SslNegotiation::Direct);
        }
        Ok(login)
    }
}

/// Appends a setting to the value of `options`, in which a backslash escapes a space.
fn with_setting(options: Option<&String>, name: &str, value: &str) -> String {
    let setting = format!("{name}={value}").replace('\\', r"\\").replace(' ', r"\ ");
    format!("{} -c {setting}", options.map_or("", String::as_str)).trim_start().to_owned()
}

fn default_host(port: u16) -> &'static str {
    let has_socket = |directory: &&str| Path::new(directory).join(format!(".s.PGSQL.{port}")).exists();
    SOCKET_DIRECTORIES.into_iter().find(has_socket).unwrap_or("localhost")
}
