//! The machines of `spec new`, which may also be host names and aliases: `cp1,admin@cp2 cp3`.

use std::net::IpAddr;
use std::str::FromStr;

use quorate_proto::NodeName;

use super::Machines;
use crate::spec::checks::nodes::is_host;
use crate::spec::checks::ssh;
use crate::spec::parser::ranges;

/// The items of one argument, separated by commas or spaces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Hosts(Vec<Item>);

/// `[NAME=][USER@]PLACE[+ADDRESSES]`
#[derive(Debug, Clone, PartialEq, Eq)]
struct Item {
    name: Option<NodeName>,
    user: Option<String>,
    place: Place,
    /// After `+`: the addresses of the other family, one for each machine.
    second: Vec<IpAddr>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Place {
    Addresses(Vec<IpAddr>),
    Host(String),
}

/// A machine with its address, and what its login needs beyond the settings of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Machine {
    pub(super) name: Option<NodeName>,
    pub(super) address: IpAddr,
    /// Of the other family, in a dual-stack cluster.
    pub(super) second: Option<IpAddr>,
    pub(super) user: Option<String>,
    pub(super) host: Option<String>,
}

/// Returns the addresses of a host for a user, or why it has none.
pub(crate) type Resolver<'a> = &'a dyn Fn(&str, Option<&str>) -> Result<Vec<IpAddr>, String>;

impl FromStr for Hosts {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let words = text.split(|it: char| it == ',' || it.is_whitespace());
        let words = Vec::from_iter(words.filter(|word| !word.is_empty()));
        if words.is_empty() {
            return Err("write an address, a range, a host name or an alias of ssh".to_owned());
        }
        Ok(Self(words.into_iter().map(items).collect::<Result<Vec<_>, _>>()?.concat()))
    }
}

fn items(text: &str) -> Result<Vec<Item>, String> {
    let (name, login) = text.split_once('=').map_or((None, text), |(it, rest)| (Some(it), rest));
    let name = name.map(NodeName::try_from).transpose().map_err(|error| error.to_string())?;
    let (user, place) = login.rsplit_once('@').map_or((None, login), |(it, at)| (Some(it), at));
    if let Some(user) = user.filter(|user| !ssh::is_user(user)) {
        return Err(format!("{user:?} is not a user name"));
    }
    let (place, second) = place.split_once('+').map_or((place, None), |(it, and)| (it, Some(and)));
    let second = second.map(str::parse::<Machines>).transpose()?.map(|it| it.addresses);
    // A mistyped address is not looked up as a name.
    let is_address =
        place.contains(':') || place.chars().all(|it| it.is_ascii_digit() || ".-[]".contains(it));
    let places = if is_address {
        vec![Place::Addresses(place.parse::<Machines>()?.addresses)]
    } else {
        let hosts = ranges::names(place).map_err(|error| error.to_string())?;
        if let Some(host) = hosts.iter().find(|host| !ssh::is_host(host)) {
            return Err(format!("{host:?} is neither an IP address nor a host name"));
        }
        hosts.into_iter().map(Place::Host).collect()
    };
    let is_several = |it: &Place| matches!(it, Place::Addresses(all) if all.len() > 1);
    if name.is_some() && (places.len() > 1 || places.iter().any(is_several)) {
        return Err(format!("{text:?} gives one name to several machines"));
    }
    let second = second.unwrap_or_default();
    let are_pairs = matches!(&places[..], [Place::Addresses(first)] if first.len() == second.len());
    if !second.is_empty() && !are_pairs {
        return Err(format!("{text:?} needs the same number of addresses on both sides of `+`"));
    }
    let user = user.map(str::to_owned);
    let item =
        |place| Item { name: name.clone(), user: user.clone(), place, second: second.clone() };
    Ok(places.into_iter().map(item).collect())
}

impl Hosts {
    /// Returns the addresses that are written as such.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.0.iter().flat_map(|item| match &item.place {
            Place::Addresses(all) => all.clone(),
            Place::Host(_) => Vec::new(),
        })
    }

    /// Returns the ends and the length of each range that has letters between two numbers, such as
    /// `2001:db8::21-30`.
    pub(crate) fn hexadecimal_ranges(&self) -> impl Iterator<Item = (IpAddr, IpAddr, usize)> {
        let has_letter = |address: &IpAddr| {
            address
                .to_string()
                .rsplit(':')
                .next()
                .is_some_and(|it| it.contains(char::is_alphabetic))
        };
        self.0.iter().filter_map(move |item| {
            let Place::Addresses(all) = &item.place else { return None };
            let (first, last) = (all.first()?, all.last()?);
            (!has_letter(first) && !has_letter(last) && all.iter().any(has_letter)).then_some((
                *first,
                *last,
                all.len(),
            ))
        })
    }

    /// Returns the machines, or why a host has no usable address. That of the preferred family is
    /// taken if a host has both.
    pub(crate) fn machines(
        &self,
        resolve: Resolver<'_>,
        prefers_ipv6: bool,
    ) -> Vec<Result<Machine, String>> {
        let of_item = |Item { name, user, place, second }: &Item| {
            let mut second = second.iter().copied();
            let mut machine = |name, address, host| Machine {
                name,
                address,
                second: second.next(),
                user: user.clone(),
                host,
            };
            match place {
                Place::Addresses(all) => {
                    all.iter().map(|it| Ok(machine(name.clone(), *it, None))).collect()
                }
                Place::Host(host) => {
                    let found = resolve(host, user.as_deref());
                    let address = found.and_then(|all| only_address(host, all, prefers_ipv6));
                    // Without a valid name, the node gets a number.
                    let own = || host.to_lowercase().replace('_', "-").parse().ok();
                    vec![
                        address
                            .map(|it| machine(name.clone().or_else(own), it, Some(host.clone()))),
                    ]
                }
            }
        };
        self.0.iter().flat_map(of_item).collect()
    }
}

fn only_address(host: &str, mut all: Vec<IpAddr>, prefers_ipv6: bool) -> Result<IpAddr, String> {
    all.sort();
    all.dedup();
    let shown = Vec::from_iter(all.iter().map(IpAddr::to_string)).join(", ");
    all.retain(|address| is_host(*address));
    if all.iter().any(|it| it.is_ipv6() == prefers_ipv6) {
        all.retain(|it| it.is_ipv6() == prefers_ipv6);
    }
    match all[..] {
        [address] => Ok(address),
        [] => Err(format!("{host} is {shown}, at which no other machine reaches it")),
        _ => Err(format!("{host} has several addresses: {shown}")),
    }
}
