//! Reads a connection string as libpq does. The library lacks the settings of TLS, so these are taken out before it gets the others.

use std::env;
use std::ops::Range;
use std::path::PathBuf;

use percent_encoding::percent_decode_str;
use tokio_postgres::Config;
use tokio_postgres::config::{ChannelBinding, SslMode, SslNegotiation};

use super::name_of;
use super::tls::{Authorities, Mode, Tls};
use crate::base::line;

/// Why the settings for a database are refused. No text has a part of a password.
#[derive(Debug, thiserror::Error)]
pub(in crate::storage) enum SettingsError {
    #[error("cannot use the settings for PostgreSQL: {0}")]
    Invalid(&'static str),
    #[error("cannot use the settings for PostgreSQL: casty does not know `{0}` or its value; correct or remove it")]
    Unknown(String),
    #[error(
        "cannot use the settings for PostgreSQL: they have `{0}` twice, and `psql` would take another database than casty; keep only \
         the one with your data, or list several servers with commas"
    )]
    Repeated(&'static str),
    #[error("cannot use the variable `{0}` for PostgreSQL: casty cannot do what it asks for; correct or remove it")]
    Variable(&'static str),
    #[error("cannot use the file in the setting `{setting}` for PostgreSQL: {why}")]
    File { setting: &'static str, why: String },
}

const MALFORMED: SettingsError = SettingsError::Invalid(
    "expected `postgresql://USER:PASSWORD@HOST:PORT/DATABASE` or pairs such as `host=db user=shop`; put a value with spaces in \
     single quotes, and percent-encode the special characters of a password in a URL",
);

/// The variables with which libpq's users ask for protection, and the settings whose defaults they are.
const PROTECTING_VARIABLES: [(&str, &str); 9] = [
    ("PGSSLMODE", "sslmode"),
    ("PGREQUIRESSL", "requiressl"),
    ("PGCHANNELBINDING", "channel_binding"),
    ("PGGSSENCMODE", "gssencmode"),
    ("PGSSLMINPROTOCOLVERSION", "ssl_min_protocol_version"),
    ("PGSSLCRL", "sslcrl"),
    ("PGSSLCRLDIR", "sslcrldir"),
    ("PGREQUIREAUTH", "require_auth"),
    ("PGREQUIREPEER", "requirepeer"),
];

/// One setting, and its text in the syntax of its string.
struct Pair {
    key: String,
    value: String,
    text: String,
}

/// The settings of TLS, as they were written.
#[derive(Default)]
struct Written {
    mode: Option<Mode>,
    root: Option<PathBuf>,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
}

pub(super) fn parse(text: &str) -> Result<(Config, Tls), SettingsError> {
    let (mut address, mut pairs) = match url_parts(text.trim()) {
        Some((address, query)) => (Some(address.to_owned()), pairs_of_query(query)?),
        None => (None, pairs_of_words(text)?),
    };
    refuse_repeated(address.as_deref(), &pairs)?;
    if let Some(address) = &mut address {
        move_port_to_host(address, &mut pairs);
    }
    let mut variables = PROTECTING_VARIABLES.to_vec();
    variables.retain(|(_, key)| pairs.iter().all(|pair| pair.key != *key));

    let join = |texts: &[String]| match &address {
        Some(address) => format!("{address}?{}", texts.join("&")),
        None => texts.join(" "),
    };
    let mut kept = Vec::new();
    let mut settings: Config = join(&kept).parse().map_err(|_| MALFORMED)?;

    let mut written = Written::default();
    let mut follows_password = false;
    for Pair { key, value, text } in pairs {
        if !written.take(&key, &value) {
            // The library has another name for this setting.
            kept.push(if key == "keepalives_count" { text.replacen("count", "retries", 1) } else { text });
            // After a password that lacks its quotes, the key is a part of that password.
            let is_safe = !follows_password && key.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'_');
            let refusal = if is_safe { SettingsError::Unknown(key.clone()) } else { MALFORMED };
            settings = join(&kept).parse().map_err(|_| refusal)?;
        }
        follows_password = key == "password";
    }

    // These names appear in errors, also in those of the server.
    let hosts: Vec<_> = settings.get_hosts().iter().map(name_of).collect();
    let mut names = hosts.iter().map(String::as_str).chain(settings.get_user()).chain(settings.get_dbname());
    let has_rest_of_password = hosts.iter().any(|host| host.contains('@') && !host.starts_with('/'));
    if has_rest_of_password || names.any(|name| name.contains("password=") || name.contains("://")) {
        return Err(MALFORMED);
    }

    for (name, key) in variables {
        // Templates of deployments leave unused variables empty.
        let Some(value) = env::var_os(name).filter(|value| !value.is_empty()) else { continue };
        if !written.take_default(key, &value.to_string_lossy(), &mut settings) {
            return Err(SettingsError::Variable(name));
        }
    }

    let tls = written.into_tls()?;
    if settings.get_ssl_negotiation() == SslNegotiation::Direct && tls.modes() != [SslMode::Require] {
        return Err(SettingsError::Invalid("`sslnegotiation=direct` needs `sslmode=require` or a stricter one"));
    }
    Ok((settings, tls))
}

/// Refuses a second setting that chooses the server. libpq takes the last one, and the library makes a list of both.
fn refuse_repeated(address: Option<&str>, pairs: &[Pair]) -> Result<(), SettingsError> {
    let servers = address.map_or("", |address| &address[servers_in(address)]);
    let has_host = !servers.is_empty() && !servers.starts_with(':');
    let has_port = servers.contains(',') || servers.rsplit(']').next().is_some_and(|end| end.contains(':'));

    for (key, is_in_address) in [("host", has_host), ("port", has_port), ("hostaddr", false)] {
        if pairs.iter().filter(|pair| pair.key == key).count() + usize::from(is_in_address) > 1 {
            return Err(SettingsError::Repeated(key));
        }
    }
    Ok(())
}

/// Moves the port in the query of a URL behind its host, which the library would otherwise give the default port as well.
fn move_port_to_host(address: &mut String, pairs: &mut Vec<Pair>) {
    let servers = servers_in(address);
    let is_port = |pair: &Pair| pair.key == "port" && pair.value.parse::<u16>().is_ok();
    if !servers.is_empty()
        && let Some(position) = pairs.iter().position(is_port)
    {
        address.insert_str(servers.end, &format!(":{}", pairs.remove(position).value));
    }
}

/// Returns where the hosts and ports are in a URL without a query.
fn servers_in(address: &str) -> Range<usize> {
    let start = address.find('@').or_else(|| Some(address.find("//")? + 1)).map_or(0, |before| before + 1);
    start..address[start..].find('/').map_or(address.len(), |length| start + length)
}

/// Checks the hosts, and adds what libpq takes from elsewhere. Afterwards, each host has a name.
pub(super) fn complete(mut settings: Config) -> Result<Config, SettingsError> {
    if settings.get_hosts().is_empty() {
        for address in settings.get_hostaddrs().to_vec() {
            settings.host(address.to_string());
        }
    }
    let hosts = settings.get_hosts().len();
    if hosts == 0 {
        return Err(SettingsError::Invalid("they name no host; add `host=`"));
    }
    if ![0, hosts].contains(&settings.get_hostaddrs().len()) || ![0, 1, hosts].contains(&settings.get_ports().len()) {
        return Err(SettingsError::Invalid("`host`, `hostaddr` and `port` have different numbers of items"));
    }

    if settings.get_password().is_none_or(<[u8]>::is_empty)
        && let Some(password) = env::var_os("PGPASSWORD")
    {
        settings.password(password.into_encoded_bytes());
    }
    Ok(settings)
}

impl Written {
    /// Takes a setting that the library lacks. Returns `false` for any other, and for a value that casty cannot honour.
    fn take(&mut self, key: &str, value: &str) -> bool {
        let file = || (!value.is_empty()).then(|| PathBuf::from(value));
        match (key, value) {
            ("sslmode", _) if let Some(mode) = Mode::named(value) => self.mode = Some(mode),
            ("ssl", "true") => self.mode = Some(Mode::Require),
            ("sslrootcert", _) => self.root = file(),
            ("sslcert", _) => self.certificate = file(),
            ("sslkey", _) => self.key = file(),
            // casty behaves like this anyway.
            ("gssencmode", "disable" | "prefer")
            | ("ssl_min_protocol_version", "TLSv1" | "TLSv1.1" | "TLSv1.2")
            | ("sslsni", "1")
            | ("sslcompression", "0")
            | ("client_encoding", "UTF8" | "utf8" | "UTF-8" | "utf-8")
            | ("target_session_attrs", "primary") => {}
            _ => return false,
        }
        true
    }

    /// Takes the value of a variable whose setting is not written. Returns `false` if casty cannot honour it.
    fn take_default(&mut self, key: &str, value: &str, settings: &mut Config) -> bool {
        match (key, value) {
            // Several keys set the mode, and the first one counts.
            ("sslmode" | "requiressl", _) if self.mode.is_some() => {}
            ("requiressl", _) => self.mode = value.starts_with('1').then_some(Mode::Require),
            ("channel_binding", "prefer") => {}
            ("channel_binding", "disable") => _ = settings.channel_binding(ChannelBinding::Disable),
            ("channel_binding", "require") => _ = settings.channel_binding(ChannelBinding::Require),
            _ => return self.take(key, value),
        }
        true
    }

    fn into_tls(self) -> Result<Tls, SettingsError> {
        let identity = match (self.certificate, self.key) {
            (Some(certificate), Some(key)) => Some((certificate, key)),
            (None, None) => None,
            _ => return Err(SettingsError::Invalid("`sslcert` and `sslkey` need each other; name both files")),
        };

        let named = self.root.or_else(|| env::var_os("PGSSLROOTCERT").filter(|it| !it.is_empty()).map(PathBuf::from));
        if named.as_ref().is_some_and(|file| file.as_os_str() == "system") {
            // Anybody can get a certificate from a public CA, so only its name proves anything.
            return match self.mode {
                None | Some(Mode::VerifyFull) => {
                    Ok(Tls { mode: Mode::VerifyFull, authorities: Some(Authorities::System), identity })
                }
                Some(Mode::Disable) => Ok(Tls::default()),
                Some(_) => Err(SettingsError::Invalid("`sslrootcert=system` needs `sslmode=verify-full`")),
            };
        }

        let mode = self.mode.unwrap_or(Mode::Prefer);
        let must_verify = matches!(mode, Mode::VerifyCa | Mode::VerifyFull);
        let file = match named {
            Some(file) if must_verify || file.exists() => Some(file),
            Some(file) => {
                tracing::warn!(
                    target: "casty::storage::postgres::settings",
                    file = %line(&file.display()),
                    "the file in `sslrootcert` does not exist, so the certificate of PostgreSQL is not checked"
                );
                None
            }
            None => env::home_dir().map(|home| home.join(".postgresql/root.crt")).filter(|file| file.exists()),
        };
        if must_verify && file.is_none() {
            return Err(SettingsError::Invalid(
                "this `sslmode` needs a CA; name its PEM file in `sslrootcert`, or write `sslrootcert=system` for a public one",
            ));
        }
        Ok(Tls { mode, authorities: file.map(Authorities::File), identity })
    }
}

/// Splits a URL before its query. Returns `None` for any other text.
fn url_parts(text: &str) -> Option<(&str, &str)> {
    let rest = text.strip_prefix("postgresql://").or_else(|| text.strip_prefix("postgres://"))?;
    // A password may have a `?`, and a query may have an `@`.
    let has_query = |before: &str| {
        let query = before.split_once('/').and_then(|(_, path)| path.split_once('?'));
        query.is_some_and(|(_, query)| query.contains('='))
    };
    let after_login = match rest.split_once('@') {
        Some((before, after)) if !has_query(before) => after,
        _ => rest,
    };

    let Some((_, query)) = after_login.split_once('?') else { return Some((text, "")) };
    Some((&text[..text.len() - query.len() - 1], query))
}

fn pairs_of_query(query: &str) -> Result<Vec<Pair>, SettingsError> {
    let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let mut pairs = Vec::new();
    for text in query.split('&').filter(|text| !text.is_empty()) {
        let (key, value) = text.split_once('=').ok_or(MALFORMED)?;
        // The library would take an `@` for the end of a password.
        pairs.push(Pair { key: decoded(key), value: decoded(value), text: text.replace('@', "%40") });
    }
    Ok(pairs)
}

fn pairs_of_words(text: &str) -> Result<Vec<Pair>, SettingsError> {
    let mut pairs = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let (key, after) = rest.split_once('=').ok_or(MALFORMED)?;
        let (value, after) = value_of_word(after.trim_start()).ok_or(MALFORMED)?;
        let text = rest[..rest.len() - after.len()].to_owned();
        pairs.push(Pair { key: key.trim_end().to_owned(), value, text });
        rest = after.trim_start();
    }
    Ok(pairs)
}

/// Reads a value that may have quotes and backslashes. Returns it with the text that follows it.
fn value_of_word(text: &str) -> Option<(String, &str)> {
    let quoted = text.strip_prefix('\'');
    let mut characters = quoted.unwrap_or(text).chars();
    let mut value = String::new();
    loop {
        let rest = characters.as_str();
        match characters.next() {
            Some('\\') => value.extend(characters.next()),
            Some('\'') if quoted.is_some() => return Some((value, characters.as_str())),
            Some(character) if quoted.is_some() || !character.is_whitespace() => value.push(character),
            _ => return quoted.is_none().then_some((value, rest)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_library_reads_keeps_its_meaning() {
        for text in [
            r"host=a,b port = 1,2 user='my \'shop'password=a\ b\\ options='-c x=y' dbname=''",
            "postgres://shop:a?b=c/d@[::1]:7,b/my@db?application_name=a%26b&connect_timeout=3&",
            "postgresql://%2Frun%2Fpostgresql/shop?channel_binding=require",
            "postgresql:///shop?host=/run/postgresql&port=7",
            "postgresql://:7/shop?host=/run/postgresql",
        ] {
            assert_eq!(parse(text).unwrap().0, text.parse().unwrap(), "{text}");
        }
    }

    #[test]
    fn the_forms_of_libpq_that_the_library_lacks_are_translated() {
        for (text, translated) in [
            ("postgres://shop:a/b@db/shop?port=7", "postgres://shop:a/b@db:7/shop"),
            ("postgres://[::1]?port=7&user=shop", "postgres://shop@[::1]:7"),
            ("host=db keepalives_count=3", "host=db keepalives_retries=3"),
        ] {
            assert_eq!(parse(text).unwrap().0, translated.parse().unwrap(), "{text}");
        }
    }

    #[test]
    fn the_settings_of_tls_are_found_in_both_forms() {
        for text in [
            "host=db sslmode=verify-ca user=a@b sslrootcert='/my ca.pem' dbname=shop port=5432",
            " postgres://db/shop?sslmode=verify-ca&user=a@b&sslrootcert=%2Fmy%20ca.pem&gssencmode=disable\n",
        ] {
            let (settings, tls) = parse(text).unwrap();
            assert_eq!(settings, "host=db port=5432 user=a@b dbname=shop".parse().unwrap(), "{text}");
            assert_eq!((tls.mode, tls.authorities), (Mode::VerifyCa, Some(Authorities::File("/my ca.pem".into()))));
        }
    }

    #[test]
    fn an_error_names_the_setting_and_no_part_of_a_password() {
        for (text, named) in [
            ("postgres://shop:secret@db/shop?pgbouncer=true", "`pgbouncer`"),
            ("host=db sslmode=no-verify password=secret", "`sslmode`"),
            ("host=db sslcrl=revoked.pem", "`sslcrl`"),
            ("host=db sslrootcert=system sslmode=require", "verify-full"),
            ("host=db sslnegotiation=direct", "`sslmode=require`"),
            ("host=old password=secret host=new", "`host` twice"),
            ("host=db port=1 port=2", "`port` twice"),
            ("hostaddr=127.0.0.1 hostaddr=127.0.0.2", "`hostaddr` twice"),
            ("postgres://shop:secret@old/shop?host=new", "`host` twice"),
            ("postgres://[::1]:1/shop?port=2", "`port` twice"),
            ("postgresql+asyncpg://shop:secret@db/shop?ssl=require", "expected"),
            ("postgres://shop:my@secret@db/shop", "percent-encode"),
            ("postgres://shop:secret/shop", "expected"),
            ("host=db password=my secret=too", "quotes"),
            ("host=db password=my secret", "quotes"),
            ("host=db password='secret", "quotes"),
            ("host=db user= password=secret", "expected"),
            ("host=db dbname=postgres://shop:secret@db", "expected"),
        ] {
            let error = parse(text).err().unwrap();
            assert!(error.to_string().contains(named) && !format!("{error} {error:?}").contains("secret"), "{error}");
        }
    }
}
