//! Resolves names by the resolv.conf of a pod.

use std::net::{IpAddr, SocketAddr};

use crate::host::{Host, redacted};

/// It needs the search list, like the names that applications use.
const SERVICE: &str = "kubernetes.default";
const SERVFAIL: u8 = 2;
const NO_SERVER: &str = "the pod's resolv.conf has no name server";

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Resolver {
    servers: Vec<SocketAddr>,
    search: Vec<String>,
}

impl Resolver {
    pub(super) fn parse(text: &str) -> Self {
        let mut resolver = Self::default();
        for line in text.lines() {
            let mut words = line.split_whitespace();
            match words.next() {
                Some("nameserver") => {
                    let address = words.next().and_then(|word| word.parse::<IpAddr>().ok());
                    resolver.servers.extend(address.map(|address| SocketAddr::new(address, 53)));
                }
                Some("search") => resolver.search = words.map(str::to_owned).collect(),
                _ => {}
            }
        }
        resolver
    }

    /// Resolves the name of the API's Service.
    pub(super) async fn inside(&self, host: &dyn Host) -> Result<(), String> {
        let mut why = NO_SERVER.to_owned();
        for &server in &self.servers {
            why = format!(
                "{server} knows no {SERVICE} in the search list {:?}",
                self.search.join(" ")
            );
            for domain in &self.search {
                match host.resolve(&format!("{SERVICE}.{domain}"), server).await {
                    Ok(0) => {}
                    Ok(_) => return Ok(()),
                    Err(error) => {
                        why = redacted(&error);
                        break;
                    }
                }
            }
        }
        Err(why)
    }

    /// Asks for a name that no cache has. That it does not exist, or is refused, is an answer too.
    pub(super) async fn outside(&self, host: &dyn Host) -> Result<(), String> {
        let name = format!("quorate-{}.example.com", host.clock_ms().await);
        let mut why = NO_SERVER.to_owned();
        for &server in &self.servers {
            why = match host.response_code(&name, server).await {
                Ok(SERVFAIL) => format!("{server} returns SERVFAIL for a name below example.com"),
                Ok(_) => return Ok(()),
                Err(error) => redacted(&error),
            };
        }
        Err(why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_and_search_list_are_read() {
        let text = "search a.svc.example svc.example\nnameserver 10.96.0.10\n# nameserver 10.0.0.1\noptions ndots:5";
        let search = ["a.svc.example", "svc.example"].map(str::to_owned).into();
        assert_eq!(
            Resolver::parse(text),
            Resolver { servers: vec!["10.96.0.10:53".parse().unwrap()], search }
        );
    }
}
