//! Chooses the proxy for a request as curl does. ureq would take one proxy for all schemes, and knows no ranges of addresses.

use std::net::IpAddr;

use ureq::http::Uri;
use ureq::{Proxy, ProxyProtocol};

use crate::base::label;

/// A proxy, and the variable that names it.
type Named = (String, Proxy);

pub(super) struct Proxies {
    http: Option<Named>,
    https: Option<Named>,
    /// The entries of `NO_PROXY`.
    exceptions: Vec<String>,
}

impl Proxies {
    pub(super) fn read(variable: impl Fn(&str) -> Option<String>) -> Self {
        let either_case = |name: &str| {
            [name.to_lowercase(), name.to_owned()].into_iter().find_map(|name| Some((variable(&name)?, name)))
        };
        let proxy = |name| {
            let (address, name) = either_case(name).or_else(|| either_case("ALL_PROXY"))?;
            match Proxy::new(address.trim()) {
                Ok(proxy) if matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https) => {
                    Some((name, proxy))
                }
                _ => {
                    // The value may have a password.
                    tracing::warn!(
                        target: "casty::storage::archive::s3::proxy",
                        variable = %label(&name),
                        "the archive is reached without this proxy; it needs `http://HOST:PORT`"
                    );
                    None
                }
            }
        };

        let (exceptions, _) = either_case("NO_PROXY").unwrap_or_default();
        let exceptions =
            exceptions.split([',', ' ']).filter(|entry| !entry.is_empty()).map(str::to_lowercase).collect();
        Self { http: proxy("HTTP_PROXY"), https: proxy("HTTPS_PROXY"), exceptions }
    }

    pub(super) fn choose(&self, uri: &Uri) -> Option<&Named> {
        let (proxy, port) = if uri.scheme_str() == Some("https") { (&self.https, 443) } else { (&self.http, 80) };
        let host = uri.host().unwrap_or_default().to_lowercase();
        let port = format!(":{}", uri.port_u16().unwrap_or(port));
        let covers_host =
            |entry: &String| covers(entry, &host) || entry.strip_suffix(&port).is_some_and(|it| covers(it, &host));
        if self.exceptions.iter().any(covers_host) { None } else { proxy.as_ref() }
    }
}

/// Returns whether an entry of `NO_PROXY` names this host, its domain, or its range of addresses.
fn covers(entry: &str, host: &str) -> bool {
    if let Some(start) = entry.strip_suffix('*') {
        return host.starts_with(start);
    }
    let address = |text: &str| text.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    let Some(host) = address(host) else {
        let domain = entry.trim_start_matches('*').trim_matches('.');
        return host
            .trim_end_matches('.')
            .strip_suffix(domain)
            .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    };

    let (first, length) = entry.split_once('/').unwrap_or((entry, "128"));
    let equal_bits = match (address(first), host) {
        (Some(first), _) if first == host => return true,
        (Some(IpAddr::V4(first)), IpAddr::V4(host)) => (first.to_bits() ^ host.to_bits()).leading_zeros(),
        (Some(IpAddr::V6(first)), IpAddr::V6(host)) => (first.to_bits() ^ host.to_bits()).leading_zeros(),
        _ => return false,
    };
    length.parse().is_ok_and(|length| equal_bits >= length)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(variables: &[(&str, &str)], url: &str) -> Option<String> {
        let proxies = Proxies::read(|name| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned()));
        proxies.choose(&url.parse().unwrap()).map(|(name, _)| name.clone())
    }

    #[test]
    fn each_scheme_has_its_own_proxy() {
        let variables = [("HTTPS_PROXY", "a:1"), ("https_proxy", "http://b:1"), ("ALL_PROXY", "c:1")];
        assert_eq!(chosen(&variables, "https://store.example").as_deref(), Some("https_proxy"));
        assert_eq!(chosen(&variables, "http://store.example").as_deref(), Some("ALL_PROXY"));
        assert_eq!(chosen(&variables[..2], "http://store.example"), None);
        assert_eq!(chosen(&[("ALL_PROXY", "socks5://a:1")], "http://store.example"), None);
    }

    #[test]
    fn exceptions_are_domains_addresses_and_ranges() {
        let variables =
            [("ALL_PROXY", "a:1"), ("NO_PROXY", "Corp.example, .svc,10.0.0.0/8,fd00::/8,::1,minio:9000,192.0.2.*")];
        for host in [
            "corp.example",
            "s3.corp.example",
            "a.b.svc:1",
            "10.255.0.1",
            "[fd12::1]",
            "[::1]",
            "minio:9000",
            "192.0.2.7",
        ] {
            assert_eq!(chosen(&variables, &format!("https://{host}")), None, "{host}");
        }
        for host in ["mycorp.example", "svc.example", "11.0.0.1", "[fe00::1]", "[::2]", "minio"] {
            assert!(chosen(&variables, &format!("https://{host}")).is_some(), "{host}");
        }
        assert_eq!(chosen(&[("ALL_PROXY", "a:1"), ("no_proxy", "*")], "https://store.example"), None);
    }
}
