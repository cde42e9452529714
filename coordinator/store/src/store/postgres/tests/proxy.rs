//! A loopback proxy that cuts a PostgreSQL connection at a chosen reply.

use parking_lot::Mutex;
use std::{
    io::{self, BufReader, Read as _, Write as _},
    net::{Shutdown, TcpListener, TcpStream},
    sync::Arc,
    thread,
};

/// The tag of the message that ends every reply.
const READY_FOR_QUERY: u8 = b'Z';

#[derive(Default)]
pub(super) struct Cut {
    /// The number of replies that still pass; `None` if no cut is due.
    pub(super) after_replies: Option<usize>,
    /// Whether the client receives the next reply, so that its following request is lost instead.
    pub(super) delivers_reply: bool,
    pub(super) has_lost_commit_reply: bool,
}

/// Starts a proxy in front of a database, and returns its URL and its control.
pub(super) fn start(url: &str) -> (String, Arc<Mutex<Cut>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (user, location) = url.rsplit_once('@').unwrap();
    let (target, name) = location.split_once('/').unwrap();
    let url = format!("{user}@{}/{name}?sslmode=disable", listener.local_addr().unwrap());

    let target = target.to_owned();
    let control = Arc::<Mutex<Cut>>::default();
    let cut = Arc::clone(&control);
    thread::spawn(move || {
        for client in listener.incoming() {
            let server = TcpStream::connect(&target).unwrap();
            let cut = Arc::clone(&cut);
            thread::spawn(move || relay(&client?, &server, &cut));
        }
    });
    (url, control)
}

fn relay(client: &TcpStream, server: &TcpStream, cut: &Mutex<Cut>) -> io::Result<()> {
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    thread::scope(|scope| {
        scope.spawn(|| io::copy(&mut &*client, &mut &*server));
        let forwarded = forward_replies(client, server, cut);
        client.shutdown(Shutdown::Both).and(forwarded)
    })
}

fn forward_replies(mut client: &TcpStream, server: &TcpStream, cut: &Mutex<Cut>) -> io::Result<()> {
    let mut replies = BufReader::new(server);
    let mut is_committed = false;
    loop {
        let mut header = [0; 5];
        replies.read_exact(&mut header)?;
        let [tag, length @ ..] = header;
        let mut message = header.to_vec();
        (&mut replies).take(u64::from(u32::from_be_bytes(length)) - 4).read_to_end(&mut message)?;

        if tag == READY_FOR_QUERY
            && let mut cut = cut.lock()
            && let Some(remaining) = cut.after_replies
        {
            cut.after_replies = remaining.checked_sub(1);
            if remaining == 0 {
                server.shutdown(Shutdown::Both)?;
                cut.has_lost_commit_reply = is_committed && !cut.delivers_reply;
                return if cut.delivers_reply { client.write_all(&message) } else { Ok(()) };
            }
        }
        is_committed = message.ends_with(b"COMMIT\0");
        client.write_all(&message)?;
    }
}
