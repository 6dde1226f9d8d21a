//! The private endpoints that the operator exempts from the egress policy.

use std::net::IpAddr;

use ipnet::IpNet;
use stevedore_types::error::{Error, Result};
use url::Host;

#[derive(Debug)]
enum Hosts {
    Name(String),
    /// The names that end with this, which begins with a dot.
    Domain(String),
    Range(IpNet),
}

#[derive(Debug)]
struct Endpoint {
    hosts: Hosts,
    port: Option<u16>,
}

impl Endpoint {
    fn parse(text: &str) -> Option<Self> {
        if let Ok(range) = text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)) {
            return Some(Self { hosts: Hosts::Range(range), port: None });
        }
        let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
            Some((host, port)) => (host, Some(port.parse().ok()?)),
            None => (text, None),
        };
        let domain = host.strip_prefix("*.").or_else(|| host.strip_prefix('.'));
        let hosts = match (Host::parse(domain.unwrap_or(host).trim_end_matches('.')).ok()?, domain) {
            (Host::Domain(name), _) if name.contains('*') => return None,
            (Host::Domain(name), Some(_)) => Hosts::Domain(format!(".{name}")),
            (Host::Domain(name), None) => Hosts::Name(name),
            (Host::Ipv4(ip), None) => Hosts::Range(IpAddr::from(ip).into()),
            (Host::Ipv6(ip), None) => Hosts::Range(IpAddr::from(ip).into()),
            _ => return None,
        };
        Some(Self { hosts, port })
    }

    /// Whether it covers a host as written in a URL, without resolving it.
    fn names(&self, host: &str) -> bool {
        let host = host.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase();
        match &self.hosts {
            Hosts::Name(name) => host == *name,
            Hosts::Domain(domain) => host.ends_with(domain),
            Hosts::Range(range) => host.parse().is_ok_and(|ip: IpAddr| range.contains(&ip)),
        }
    }

    /// A resolver does not know the port, so an address with a port does not cover the names that resolve to it.
    fn contains(&self, ip: IpAddr) -> bool {
        self.port.is_none() && matches!(self.hosts, Hosts::Range(range) if range.contains(&ip))
    }
}

#[derive(Debug, Default)]
pub(super) struct PrivateEndpoints(Vec<Endpoint>);

impl PrivateEndpoints {
    pub(super) fn parse(entries: &[String]) -> Result<Self> {
        let parse = |text: &str| match Endpoint::parse(text) {
            None => Err(Error::invalid(format!("invalid private endpoint '{text}'"))
                .hint("use a host, host:port, .domain or CIDR range, without a scheme or path")),
            Some(Endpoint { hosts: Hosts::Range(range), .. })
                if is_never_allowed(range.network()) && is_never_allowed(range.broadcast()) =>
            {
                Err(Error::invalid(format!(
                    "the private endpoint '{text}' is a link-local or metadata address"
                ))
                .hint("remove it; the machine's identity works without it"))
            }
            Some(endpoint) => Ok(endpoint),
        };
        let entries = entries.iter().map(|text| text.trim()).filter(|text| !text.is_empty());
        entries.map(parse).collect::<Result<_>>().map(Self)
    }

    /// Whether `host` may be reached at an address that is not public.
    pub(super) fn permit(&self, host: &str, ip: IpAddr) -> bool {
        !is_never_allowed(ip) && self.0.iter().any(|endpoint| endpoint.names(host) || endpoint.contains(ip))
    }

    /// Whether the host is listed, but only with other ports.
    pub(super) fn exclude_port(&self, host: &str, port: Option<u16>) -> bool {
        let mut listed = self.0.iter().filter(|endpoint| endpoint.names(host)).peekable();
        listed.peek().is_some() && listed.all(|endpoint| endpoint.port.is_some() && endpoint.port != port)
    }
}

/// Link-local addresses, and the other addresses of the metadata services of AWS, Google, Alibaba and Oracle.
fn is_never_allowed(ip: IpAddr) -> bool {
    match super::embedded_v4(ip) {
        IpAddr::V4(ip) => {
            ip.is_link_local() || matches!(ip.octets(), [100, 100, 100, 200] | [192, 0, 0, 192])
        }
        IpAddr::V6(ip) => {
            ip.is_unicast_link_local()
                || matches!(ip.segments(), [0xfd00, 0xec2, ..] | [0xfd20, 0xce, ..] | [0x64, 0xff9b, 1, ..])
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn parse(list: &str) -> Result<PrivateEndpoints> {
        PrivateEndpoints::parse(&list.split(',').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn only_the_listed_hosts_and_ranges_are_permitted() {
        let endpoints = parse("Minio.test, *.vpce.test, 10.1.0.0/16, 10.3.0.1:9000, [fd12::1]").unwrap();
        for (host, ip, is_permitted) in [
            ("minio.test.", "10.2.0.1", true),
            ("a.minio.test", "10.2.0.1", false),
            ("bucket.s3.vpce.test", "10.2.0.1", true),
            ("notvpce.test", "10.2.0.1", false),
            ("other.test", "10.1.9.9", true),
            ("10.3.0.1", "10.3.0.1", true),
            ("other.test", "10.3.0.1", false),
            ("[fd12::1]", "fd12::1", true),
        ] {
            assert_eq!(endpoints.permit(host, ip.parse().unwrap()), is_permitted, "{host} at {ip}");
        }
    }

    #[test]
    fn no_entry_permits_a_link_local_address() {
        let endpoints = parse("minio.test, 0.0.0.0/0, ::/0").unwrap();
        for ip in ["169.254.0.7", "::ffff:169.254.0.7", "64:ff9b::a9fe:7", "fe80::1", "fd00:ec2::7"] {
            assert!(!endpoints.permit("minio.test", ip.parse().unwrap()), "{ip}");
        }
    }

    #[test]
    fn a_port_excludes_the_others_of_its_host() {
        let endpoints = parse("a.test:9000, a.test:9001, b.test").unwrap();
        let requests = [("a.test", Some(9001)), ("a.test", Some(22)), ("a.test", None), ("b.test", Some(22))];
        assert_eq!(
            requests.map(|(host, port)| endpoints.exclude_port(host, port)),
            [false, true, true, false]
        );
        assert!(!endpoints.exclude_port("c.test", Some(22)));
    }

    #[test]
    fn an_entry_that_cannot_work_is_refused() {
        for entry in ["http://a.test", "a.test/b", "*", "a.test:x", "10.0.0.0/33", "169.254.0.0/16", "."] {
            assert!(parse(entry).unwrap_err().message().contains(entry));
        }
    }
}
