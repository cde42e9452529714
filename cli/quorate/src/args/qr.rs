//! Arguments for carrying requests and approvals to and from an offline machine.

use std::path::PathBuf;

use clap::{Args, Subcommand, value_parser};

/// `quorate request qr`.
#[derive(Debug, Subcommand)]
pub(crate) enum QrCommand {
    /// Show a state file or a signed statement as QR codes
    #[command(
        after_help = "Examples:\n  quorate request qr show request.state\n  quorate request qr show approval.statement --svg codes\n  quorate request qr show request.state --text > frames.txt"
    )]
    Show(QrShowArgs),
    /// Rebuild a state file or a signed statement from scanned QR codes
    #[command(
        after_help = "Examples:\n  quorate request qr scan frames.txt --out approval.statement\n  zbarcam --raw | quorate request qr scan --out request.state"
    )]
    Scan(QrScanArgs),
}

/// `quorate request qr show`.
#[derive(Debug, Args)]
pub(crate) struct QrShowArgs {
    /// A file from `request export` or `cluster save-state`, or a statement written with --out
    pub(crate) file: PathBuf,
    /// Write one numbered SVG image per frame into this directory; must be empty or absent
    #[arg(long, value_name = "DIR", conflicts_with = "text")]
    pub(crate) svg: Option<PathBuf>,
    /// Print one frame per line instead of QR codes; the default without a terminal
    #[arg(long)]
    pub(crate) text: bool,
    /// The maximum payload of one frame, from 10 to 2000 [default: 200, or less to fit the
    /// terminal]
    #[arg(long, value_name = "BYTES", value_parser = value_parser!(u16).range(10..=2000))]
    pub(crate) fragment: Option<u16>,
}

/// `quorate request qr scan`.
#[derive(Debug, Args)]
pub(crate) struct QrScanArgs {
    /// The scanner's output, one frame per line; - for standard input
    #[arg(value_name = "FRAMES_FILE", default_value = "-")]
    pub(crate) frames: PathBuf,
    /// Output file; must not exist
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
}

/// `quorate request export`.
#[derive(Debug, Args)]
pub(crate) struct RequestExportArgs {
    /// The id of the request or transfer, in hex
    pub(crate) id: String,
    /// Output file; must not exist
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
}
