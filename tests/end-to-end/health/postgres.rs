//! A PostgreSQL primary with a streaming standby, both real servers on loopback.

use std::{
    path::{Path, PathBuf},
    process::{Command, Output},
};

use quorate_demo::local::free_address;
use quorate_testkit::skip;

/// Debian's folder of PostgreSQL versions.
const VERSIONS: &str = "/usr/lib/postgresql";

/// One server; stopped and deleted when dropped.
pub(super) struct Instance {
    programs: PathBuf,
    pub(super) folder: PathBuf,
    pub(super) port: u16,
}

/// PostgreSQL's programs refuse to run as root.
fn unprivileged(program: &Path) -> Command {
    let mut command = if rustix::process::geteuid().is_root() {
        let mut command = Command::new("runuser");
        command.args(["-u", "postgres", "--"]).arg(program);
        command
    } else {
        Command::new(program)
    };
    command.current_dir("/");
    command
}

#[track_caller]
fn stdout(output: &Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

impl Instance {
    /// Starts a primary, or reports a skip.
    pub(super) fn primary() -> Option<Self> {
        let versions = std::fs::read_dir(VERSIONS).into_iter().flatten().flatten();
        let folders = versions.map(|version| version.path().join("bin"));
        let Some(programs) = folders.filter(|it| it.join("initdb").is_file()).max() else {
            skip::report("postgres", "install the package postgresql");
            return None;
        };
        let primary = Self::empty(programs);
        primary.run("initdb", "-U quorate --auth=trust -N -E UTF8 --locale=C");
        primary.start();
        Some(primary)
    }

    /// Starts a standby from a base backup of this server.
    pub(super) fn standby(&self) -> Self {
        let standby = Self::empty(self.programs.clone());
        let source = format!("-h 127.0.0.1 -p {} -U quorate", self.port);
        standby.run("pg_basebackup", &format!("{source} -R -N -c fast"));
        standby.start();
        standby
    }

    fn empty(programs: PathBuf) -> Self {
        let mut mktemp = unprivileged(Path::new("mktemp"));
        let made = mktemp.args(["-d", "/tmp/quorate-failover-XXXXXX"]).output();
        Self {
            programs,
            folder: stdout(&made.expect("mktemp")).into(),
            port: free_address().expect("a port").port(),
        }
    }

    /// A program that works on this server's data.
    fn command(&self, program: &str) -> Command {
        let mut command = unprivileged(&self.programs.join(program));
        command.arg("-D").arg(self.folder.join("data"));
        command
    }

    #[track_caller]
    pub(super) fn run(&self, program: &str, arguments: &str) {
        let output = self.command(program).args(arguments.split(' ')).output();
        stdout(&output.expect("it runs"));
    }

    /// Runs a script as the server's user, in the folder above its data.
    #[track_caller]
    pub(super) fn shell(&self, script: &str) {
        let mut bash = unprivileged(Path::new("bash"));
        stdout(&bash.args(["-ec", script]).current_dir(&self.folder).output().expect("it runs"));
    }

    pub(super) fn start(&self) {
        let options = format!("-h 127.0.0.1 -p {} -k '' -F", self.port);
        let mut pg_ctl = self.command("pg_ctl");
        pg_ctl.arg("-l").arg(self.folder.join("log"));
        let output = pg_ctl.args(["-w", "-o", &options, "start"]).output();
        stdout(&output.expect("it runs"));
    }

    #[track_caller]
    pub(super) fn sql(&self, statement: &str) -> String {
        let url = format!("postgres://quorate@127.0.0.1:{}/postgres", self.port);
        let mut psql = Command::new(self.programs.join("psql"));
        let output = psql.args(["-XAtc", statement, &url]).output();
        stdout(&output.expect("it runs"))
    }

    /// Sends a signal to the server and its children.
    pub(super) fn signal(&self, name: &str) {
        self.shell(&format!(
            "server=$(head -1 data/postmaster.pid); kill -{name} $server; \
             kill -{name} $(cat /proc/$server/task/$server/children) || true"
        ));
    }

    /// Changes a setting, also for the sessions that are open.
    pub(super) fn set(&self, name: &str, value: &str) {
        self.sql(&format!("ALTER SYSTEM SET {name} = '{value}'"));
        self.run("pg_ctl", "reload");
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        let mut pg_ctl = self.command("pg_ctl");
        let _stopped = pg_ctl.args(["-m", "immediate", "stop"]).output();
        let _deleted = std::fs::remove_dir_all(&self.folder);
    }
}
