//! `quorate bundle`: creates and serves the file with all that nodes download.

use std::fs;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::serve::listen_at;
use super::{CliError, Exit, load_as};
use crate::bundle::{self, Content, Options};
use crate::spec::{Variant, plural};
use crate::ui::{self, backup_text};

const ANYWHERE: SocketAddr = SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), 7447);

#[derive(Debug, Subcommand)]
pub(super) enum BundleCommand {
    /// Create one file with all packages, images and programs of a specification
    ///
    /// Run it on a machine with access to the internet, and with the architecture of the nodes. It
    /// uses apt or dnf, skopeo and gpg, and also writes bundle.json beside the specification.
    Create(CreateArgs),
    /// Serve a bundle to nodes over HTTP, until Ctrl-C
    Serve(ServeArgs),
}

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    /// Read the cluster specification from this file
    #[arg(short, long, value_name = "FILE", default_value = "cluster.yaml")]
    file: PathBuf,
    /// Write the bundle to this file
    #[arg(long, value_name = "FILE", default_value = "bundle.tar")]
    out: PathBuf,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, Args)]
pub(super) struct ServeArgs {
    /// Path of the bundle
    #[arg(default_value = "bundle.tar")]
    bundle: PathBuf,
    /// Listen on this address
    #[arg(long, value_name = "ADDRESS:PORT", default_value_t = ANYWHERE)]
    listen: SocketAddr,
}

impl BundleCommand {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        match self {
            Self::Create(args) => args.run(),
            Self::Serve(args) => args.run().await,
        }
    }
}

impl CreateArgs {
    fn run(&self) -> Result<Exit, CliError> {
        let spec = load_as(&self.file, Variant::WithoutBundle)?.spec;
        let notify = |line: &str| ui::print(&format!("{line}\n"));
        let index = bundle::create(&spec, &self.options, &self.out, &notify)
            .map_err(|error| CliError::new(Exit::Failed, &error))?;
        let (out, path) = (self.out.display(), self.file.with_file_name(bundle::INDEX));
        fs::write(&path, index.text()).map_err(|error| {
            CliError::message(Exit::Failed, format!("cannot write {}", path.display()))
                .because(error.to_string())
                .hint(format!("extract it with `tar -xf {out} {}`", bundle::INDEX))
        })?;
        let packages = index.files.keys().filter(|it| it.ends_with(".deb") || it.ends_with(".rpm"));
        ui::print(&format!(
            "{out} has {} and {} in {}; {} lists them\n\
             next: run `quorate bundle serve {out}` where nodes reach it, and add bundle: \
             {{url: \"http://ADDRESS:{}\"}} to spec\n",
            plural(packages.count(), "package"),
            plural(index.images.len(), "image archive"),
            backup_text::size(fs::metadata(&self.out).map_or(0, |file| file.len())),
            path.display(),
            ANYWHERE.port(),
        ));
        Ok(Exit::Success)
    }
}

impl ServeArgs {
    async fn run(&self) -> Result<Exit, CliError> {
        let content = Content::open(&self.bundle).map_err(|it| CliError::new(Exit::Failed, &it))?;
        let listener = listen_at(self.listen, "--listen")?;
        ui::print(&format!("serving {} at http://{}\n", self.bundle.display(), self.listen));
        tokio::select! {
            () = content.serve(listener) => {}
            Ok(()) = tokio::signal::ctrl_c() => {}
        }
        Ok(Exit::Success)
    }
}
