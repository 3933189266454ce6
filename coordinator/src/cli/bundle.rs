//! `quorate bundle`: creates and serves the file with all that nodes download.

use std::fs;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::json;

use super::args::OutputArgs;
use super::serve::listen_at;
use super::{CliError, Exit, SiteArgs, load_as};
use crate::bundle::{self, Content, Options};
use crate::spec::bundle_index::INDEX;
use crate::spec::{Variant, plural};
use crate::ui::backup_text;

const ANYWHERE: SocketAddr = SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), 7447);

#[derive(Debug, Subcommand)]
pub(super) enum BundleCommand {
    /// Create one file with all packages, images and programs of a specification
    ///
    /// Run it on a machine with internet access and the nodes' architecture. It uses apt or dnf,
    /// skopeo and gpg, and also writes bundle.json beside the specification.
    Create(Box<CreateArgs>),
    /// Serve a bundle to nodes over HTTP, until Ctrl-C
    Serve(ServeArgs),
}

#[derive(Debug, Args)]
#[command(mut_arg("state", |arg| arg.hide(true)))]
pub(super) struct CreateArgs {
    /// Write the bundle to this file
    #[arg(long, value_name = "FILE", default_value = "bundle.tar")]
    out: PathBuf,
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    site: SiteArgs,
}

#[derive(Debug, Args)]
pub(super) struct ServeArgs {
    /// Path of the bundle
    #[arg(default_value = "bundle.tar")]
    bundle: PathBuf,
    /// Listen on this address
    #[arg(long, value_name = "ADDRESS:PORT", default_value_t = ANYWHERE)]
    listen: SocketAddr,
    #[command(flatten)]
    format: OutputArgs,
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
        let spec = load_as(&self.site.file, Variant::WithoutBundle)?.spec;
        let notify = |line: &str| self.site.output.print_text(&format!("{line}\n"));
        let index = bundle::create(&spec, &self.options, &self.out, &notify)
            .map_err(|error| CliError::of(Exit::Failed, &error))?;
        let (out, path) = (self.out.display(), self.site.file.with_file_name(INDEX));
        fs::write(&path, index.text()).map_err(|error| {
            CliError::message(Exit::Failed, format!("cannot write {}", path.display()))
                .because(error.to_string())
                .hint(format!("extract it with `tar -xf {out} {}`", INDEX))
        })?;
        let packages = index.files.keys().filter(|it| it.ends_with(".deb") || it.ends_with(".rpm"));
        let (packages, bytes) =
            (packages.count(), fs::metadata(&self.out).map_or(0, |it| it.len()));
        let value = json!({
            "bundle": out.to_string(),
            "index": path.display().to_string(),
            "packages": packages,
            "image_archives": index.images.len(),
            "bytes": bytes,
        });
        self.site.output.print_result(&value, || {
            format!(
                "{out} has {} and {} in {}; {} lists them\n\
             next: run `quorate bundle serve {out}` where nodes reach it, and add bundle: \
             {{url: \"http://ADDRESS:{}\"}} to spec\n",
                plural(packages, "package"),
                plural(index.images.len(), "image archive"),
                backup_text::size(bytes),
                path.display(),
                ANYWHERE.port(),
            )
        });
        Ok(Exit::Success)
    }
}

impl ServeArgs {
    async fn run(&self) -> Result<Exit, CliError> {
        let content = Content::open(&self.bundle).map_err(|it| CliError::of(Exit::Failed, &it))?;
        let listener = listen_at(self.listen, "--listen")?;
        let (bundle, url) = (self.bundle.display().to_string(), format!("http://{}", self.listen));
        let text = || format!("serving {bundle} at {url}\n");
        self.format.output.print_result(&json!({ "bundle": bundle, "url": url }), text);
        tokio::select! {
            () = content.serve(listener) => {}
            Ok(()) = tokio::signal::ctrl_c() => {}
        }
        Ok(Exit::Success)
    }
}
