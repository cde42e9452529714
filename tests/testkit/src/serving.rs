//! The table of checks that every program with an HTTP port must pass. TLS needs `openssl`.

use std::{
    assert_matches,
    fs::{self, File},
    io::{self, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    path::Path,
    process::{Child, Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

const TIMEOUT: Duration = Duration::from_secs(60);
/// Shorter than any listener's timeout for a silent connection, which must not pass for eviction.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// Longer than the interval between reloads of a certificate.
const RELOAD_WAIT: Duration = Duration::from_millis(1_500);
const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";

/// The port of a program under test.
#[derive(Clone, Copy, Debug)]
pub struct HttpPort<'a> {
    /// The loopback address.
    pub address: SocketAddr,
    /// The connection limit.
    pub connections: usize,
    /// For HTTPS, the folder from which the program reads `http.pem` and `http.key`.
    pub tls_folder: Option<&'a Path>,
}

/// Starts the program twice, and runs every check.
pub fn check(mut command: Command, port: HttpPort<'_>) {
    if let Some(folder) = port.tls_folder {
        issue_certificate(folder, "http");
    }

    // Every write to /dev/full fails as on a full disk.
    for (log, stop_signal) in [("/dev/null", "TERM"), ("/dev/full", "INT")] {
        let log_file = File::options().write(true).open(log).expect("a device");
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log_file).spawn();
        let name = format!("{command:?} 2>{log}");
        let mut program = RunningProgram { child: child.expect("it starts"), port, name };

        program.wait_until("it serves", || port.responds());
        program.outlives_sighup();
        program.serves_a_renewed_certificate();
        program.evicts_silent_connections();
        program.stops_at(stop_signal);
    }
}

/// Writes `NAME.pem` and `NAME.key`, and returns the certificate.
fn issue_certificate(folder: &Path, name: &str) -> String {
    let line = format!(
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost \
         -keyout {name}.key -out {name}.pem"
    );
    let output = Command::new("openssl").args(line.split(' ')).current_dir(folder).output();
    assert!(output.expect("openssl is installed").status.success());
    fs::read_to_string(folder.join(format!("{name}.pem"))).expect("a certificate")
}

impl HttpPort<'_> {
    fn connect(&self) -> io::Result<TcpStream> {
        let stream = TcpStream::connect(self.address)?;
        stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        Ok(stream)
    }

    fn request_without_tls(&self) -> io::Result<Vec<u8>> {
        let mut stream = self.connect()?;
        stream.write_all(REQUEST)?;
        let mut response = Vec::new();
        stream.read_to_end(&mut response)?;
        Ok(response)
    }

    /// Returns the server's certificate and its response.
    fn request_with_tls(&self) -> io::Result<Vec<u8>> {
        let seconds = RESPONSE_TIMEOUT.as_secs();
        let line = format!("{seconds} openssl s_client -ign_eof -connect {}", self.address);
        let mut command = Command::new("timeout");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());

        let mut client = command.args(line.split(' ')).spawn()?;
        let _refused = client.stdin.take().map(|mut input| input.write_all(REQUEST));
        Ok(client.wait_with_output()?.stdout)
    }

    fn sends(&self, text: &str) -> bool {
        let received = match self.tls_folder {
            Some(_) => self.request_with_tls(),
            None => self.request_without_tls(),
        };
        received.is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text))
    }

    fn responds(&self) -> bool {
        self.sends("HTTP/1.1 ")
    }
}

struct RunningProgram<'a> {
    child: Child,
    port: HttpPort<'a>,
    name: String,
}

impl RunningProgram<'_> {
    fn outlives_sighup(&self) {
        self.signal("HUP");
        // An orderly stop would close the port within this time.
        sleep(Duration::from_millis(300));
        assert!(self.port.responds(), "{}: no response after SIGHUP", self.name);
    }

    fn serves_a_renewed_certificate(&mut self) {
        let port = self.port;
        let Some(folder) = port.tls_folder else { return };
        let old = fs::read_to_string(folder.join("http.pem")).expect("a certificate");
        let renewed = issue_certificate(folder, "renewed");

        fs::rename(folder.join("renewed.pem"), folder.join("http.pem")).expect("renamed");
        sleep(RELOAD_WAIT);
        assert!(port.sends(&old), "{}: dropped its certificate before the new key came", self.name);

        fs::rename(folder.join("renewed.key"), folder.join("http.key")).expect("renamed");
        self.wait_until("it serves the renewed certificate", || port.sends(&renewed));
    }

    fn evicts_silent_connections(&self) {
        let mut silent = Vec::new();
        for count in 1..=self.port.connections + 2 {
            silent.push(self.port.connect().expect("a connection"));
            // Waits for the program, because the kernel drops connections when its queue is full.
            if count.is_multiple_of(100) {
                drop(self.port.request_without_tls());
            }
        }

        assert!(self.port.responds(), "{}: no response at the connection limit", self.name);
        let oldest = silent[0].read(&mut [0]);
        assert_matches!(oldest, Ok(0), "{}: the oldest connection got {oldest:?}", self.name);
    }

    fn stops_at(&mut self, signal: &str) {
        let _silent = self.port.connect().expect("a connection");
        self.signal(signal);

        let begun = Instant::now();
        while self.child.try_wait().expect("a child").is_none() {
            assert!(begun.elapsed() < RESPONSE_TIMEOUT, "{}: runs after SIG{signal}", self.name);
            sleep(Duration::from_millis(20));
        }
        let status = self.child.wait().expect("a child");
        assert!(status.success(), "{}: {status} after SIG{signal}", self.name);
    }

    fn signal(&self, signal: &str) {
        let line = format!("kill -s {signal} {}", self.child.id());
        assert!(Command::new("sh").args(["-c", &line]).status().expect("a shell").success());
    }

    fn wait_until(&mut self, goal: &str, is_reached: impl Fn() -> bool) {
        let begun = Instant::now();
        while !is_reached() {
            let status = self.child.try_wait().expect("a child");
            assert_eq!(status, None, "{}: ended before {goal}", self.name);
            assert!(begun.elapsed() < TIMEOUT, "{}: timed out before {goal}", self.name);
            sleep(Duration::from_millis(100));
        }
    }
}

impl Drop for RunningProgram<'_> {
    fn drop(&mut self) {
        let _gone = self.child.kill().and_then(|()| self.child.wait());
    }
}
