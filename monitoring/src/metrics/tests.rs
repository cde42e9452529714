use parking_lot::Mutex;
use std::{
    net::SocketAddr,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    time::Duration,
};

use http_body_util::{BodyExt as _, Full};
use hyper::{
    Request, Response,
    body::{Bytes, Incoming},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use quorate_host::settings::parse;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

use super::{endpoint::CONNECTIONS, exporter::ServiceIdentity, *};

const COUNT: MetricDescriptor = MetricDescriptor::counter("things", "Things");
const LEVEL: MetricDescriptor = MetricDescriptor::gauge("level", "A level");
const TIME: MetricDescriptor = MetricDescriptor::histogram("time_seconds", "A time");

const GET: &str = "GET /metrics HTTP/1.1\r\nhost: x\r\n\r\n";

fn fill(scrape: &mut Scrape) {
    scrape.put(&COUNT, &[("of", "a\"b\\c\nd")], 3_u64);
    scrape.put(&LEVEL, &[], Milliseconds(-1_500_i64));
    let timings = Timings::default();
    for ms in [1_000, 2_000, 60_000] {
        timings.note(Duration::from_millis(ms));
    }
    timings.report(scrape, &TIME, &[]);
}

fn read(table: &str) -> Result<Settings, String> {
    let text = format!("[metrics]\n{table}\n");
    let (settings, problems) = parse(&text, Path::new("/etc"), Settings::read);
    settings.ok_or_else(|| format!("{}: {}", problems[0].line, problems[0].message))
}

async fn start(more: &str, fill: impl Fn(&mut Scrape) + Send + Sync + 'static) -> SocketAddr {
    let settings = read(&format!("listen = '127.0.0.1:0'\n{more}")).unwrap();
    let exporter = Exporter::bind(&settings).await.unwrap();
    let address = exporter.address().unwrap();
    tokio::spawn(exporter.run("c-1".to_owned(), "node-2".to_owned(), Box::new(fill)));
    address
}

/// Sends a request and returns everything received until the connection closes or is reset.
async fn ask(address: SocketAddr, request: &str) -> String {
    let mut tcp = TcpStream::connect(address).await.unwrap();
    let mut answer = Vec::new();
    let _reset = tcp.write_all(request.as_bytes()).await;
    let _reset = tcp.read_to_end(&mut answer).await;
    String::from_utf8(answer).unwrap()
}

#[test]
fn table_is_optional_and_problems_have_line_numbers() {
    assert_eq!(read("listen = ''"), Ok(Settings::default()));
    for (table, message) in [
        ("listen = 'localhost'", "2: metrics.listen must be an address"),
        ("listen = 9464", "2: metrics.listen must be"),
        ("otlp_url = 'http://otel.example/v1/metrics'", "2: metrics.otlp_url: "),
        ("otlp_ca = 'ca.pem'", "2: metrics.otlp_ca does nothing"),
        ("otlp_interval = '1ms'", "2: metrics.otlp_interval must be from 1s to 1h"),
        ("port = 1", "2: unknown key metrics.port"),
    ] {
        let problem = read(table).unwrap_err();
        assert!(problem.starts_with(message), "{problem}");
    }
}

#[test]
fn missing_ca_file_is_reported_before_startup() {
    let settings = read("otlp_url = 'https://localhost/v1/metrics'\notlp_ca = 'no-such-ca.pem'");
    let message = settings.unwrap().check_files().unwrap().message;
    assert!(
        message.starts_with("metrics.otlp_ca: ") && message.contains("no-such-ca.pem"),
        "{message}"
    );
}

#[tokio::test]
async fn bind_error_names_the_address() {
    let address = start("", fill).await;
    let again = Exporter::bind(&read(&format!("listen = '{address}'")).unwrap()).await;
    let message = again.unwrap_err().to_string();
    let named = format!("metrics.listen: cannot listen on {address}: Address already in use");
    assert!(message.starts_with(&named), "{message}");
}

#[tokio::test]
async fn the_text_has_escaped_labels_and_buckets_that_include_their_bound() {
    let answer = ask(start("", fill).await, GET).await;
    for line in [
        "HTTP/1.1 200 OK",
        "content-type: text/plain; version=0.0.4; charset=utf-8",
        "# TYPE quorate_things_total counter",
        r#"quorate_things_total{of="a\"b\\c\nd"} 3.0"#,
        "quorate_level -1.5",
        r#"quorate_time_seconds_bucket{le="0.5"} 0"#,
        r#"quorate_time_seconds_bucket{le="1"} 1"#,
        r#"quorate_time_seconds_bucket{le="10"} 2"#,
        r#"quorate_time_seconds_bucket{le="+Inf"} 3"#,
        "quorate_time_seconds_sum 63.0",
    ] {
        assert!(answer.lines().any(|found| found == line), "{line}\n{answer}");
    }
}

#[tokio::test]
async fn only_a_valid_get_returns_metrics() {
    let address = start("", fill).await;
    let long = format!("GET /metrics HTTP/1.1\r\nx: {}\r\n\r\n", "y".repeat(1 << 20));
    for (request, status) in [
        ("GET / HTTP/1.1\r\n\r\n", "404"),
        ("POST /metrics HTTP/1.1\r\n\r\n", "405"),
        ("\x16\x03\x01\x02\x00\r\n\r\n", "400"),
    ] {
        let answer = ask(address, request).await;
        assert_eq!(answer.split(' ').nth(1), Some(status), "{answer}");
    }
    assert!(!ask(address, &long).await.contains("quorate_"));
}

#[tokio::test]
async fn idle_connections_do_not_keep_a_scrape_out() {
    let address = start("", fill).await;
    let mut idle = Vec::new();
    for _ in 0..CONNECTIONS {
        idle.push(TcpStream::connect(address).await.unwrap());
    }
    assert!(ask(address, GET).await.contains("quorate_level"));
    assert_eq!(idle[0].read(&mut [0]).await.unwrap_or_default(), 0);
}

#[tokio::test]
async fn a_scrape_that_hangs_holds_one_thread_however_many_ask() {
    let (go, wait) = mpsc::channel::<()>();
    let wait = Mutex::new(wait);
    let begun = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&begun);
    let hang = move |_: &mut Scrape| {
        counted.fetch_add(1, Ordering::SeqCst);
        let _released = wait.lock().recv();
    };
    let address = start("", hang).await;
    for _ in 0..3 * CONNECTIONS {
        let mut leaves = TcpStream::connect(address).await.unwrap();
        leaves.write_all(GET.as_bytes()).await.unwrap();
        // The single-threaded runtime keeps responding.
        assert!(ask(address, "GET / HTTP/1.1\r\n\r\n").await.contains("404"));
    }
    assert!(begun.load(Ordering::SeqCst) <= 1);
    drop(go);
    assert!(ask(address, GET).await.contains("quorate_build_info"));
}

/// The expected JSON follows `examples/metrics.json` in the opentelemetry-proto repository.
#[test]
fn a_push_has_the_shapes_of_the_specification() {
    let mut scrape = Scrape::default();
    fill(&mut scrape);
    let identity = ServiceIdentity {
        cluster: "c-1".to_owned(),
        party: "node-2".to_owned(),
        started: Duration::from_secs(1),
    };
    let request = otlp::request(&identity, &scrape, Duration::from_secs(2));
    let resource = &request["resourceMetrics"][0];
    assert_eq!(
        resource["resource"]["attributes"][0],
        json!({"key": "service.name", "value": {"stringValue": "quorate-c-1"}})
    );
    let metrics = &resource["scopeMetrics"][0]["metrics"];
    assert_eq!(metrics[0]["gauge"]["dataPoints"][0]["asDouble"], -1.5);
    let point = json!({
        "asDouble": 3.0, "startTimeUnixNano": "1000000000", "timeUnixNano": "2000000000",
        "attributes": [{"key": "of", "value": {"stringValue": "a\"b\\c\nd"}}],
    });
    let sum = json!({"aggregationTemporality": 2, "isMonotonic": true, "dataPoints": [point]});
    let counter = json!({"name": "quorate_things", "description": "Things", "sum": sum});
    assert_eq!(metrics[1], counter);
    let point = &metrics[2]["histogram"]["dataPoints"][0];
    assert_eq!((&point["count"], &point["sum"]), (&json!("3"), &json!(63.0)));
    let last = |name: &str, count| {
        let all = point[name].as_array().unwrap();
        json!(all.iter().rev().take(count).rev().collect::<Vec<_>>())
    };
    assert_eq!(last("explicitBounds", 4), json!([1.0, 2.5, 5.0, 10.0]));
    assert_eq!(last("bucketCounts", 5), json!(["1", "1", "0", "0", "1"]));
}

#[test]
fn a_partial_success_is_a_failure_only_where_points_were_rejected() {
    for (status, body, is_good) in [
        (200, "", true),
        (200, r#"{"partialSuccess":{"errorMessage":"a warning"}}"#, true),
        (200, r#"{"partialSuccess":{"rejectedDataPoints":"2"}}"#, false),
        (200, r#"{"partialSuccess":{"rejectedDataPoints":2}}"#, false),
        (307, "", false),
        (503, "<html>", false),
    ] {
        assert_eq!(otlp::check_response(status, body.as_bytes()).is_ok(), is_good, "{body}");
    }
}

#[tokio::test]
async fn next_push_reports_the_previous_failure() {
    let receiver = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/v1/metrics", receiver.local_addr().unwrap());
    start(&format!("otlp_url = '{url}'\notlp_interval = '1s'"), fill).await;
    drop(receiver.accept().await.unwrap());
    let (sender, mut pushes) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok((tcp, _)) = receiver.accept().await {
            let take = service_fn(|request: Request<Incoming>| async {
                let (head, body) = request.into_parts();
                sender.send((head, body.collect().await?.to_bytes())).unwrap();
                Ok::<_, hyper::Error>(Response::new(Full::new(Bytes::from_static(b"{}"))))
            });
            let _closed = http1::Builder::new().serve_connection(TokioIo::new(tcp), take).await;
        }
    });
    let (head, body) = pushes.recv().await.unwrap();
    assert_eq!((head.method.as_str(), head.uri.path()), ("POST", "/v1/metrics"));
    assert_eq!(head.headers["content-type"], "application/json");
    let request: Value = serde_json::from_slice(&body).unwrap();
    let metrics = request["resourceMetrics"][0]["scopeMetrics"][0]["metrics"].as_array();
    let named = |metric: &&Value| metric["name"] == "quorate_otlp_push_failures";
    let failures = metrics.unwrap().iter().find(named).unwrap();
    assert_eq!(failures["sum"]["dataPoints"][0]["asDouble"], 1.0);
}

#[test]
fn certificate_expiry_is_the_earliest_or_zero_if_unreadable() {
    let pem = |year| {
        let mut params = rcgen::CertificateParams::default();
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let key = rcgen::KeyPair::generate().unwrap();
        params.self_signed(&key).unwrap().pem()
    };
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("ca.pem");
    std::fs::write(&path, (pem(2040) + &pem(2030)).replace('\n', "\r\n")).unwrap();
    let mut scrape = Scrape::default();
    host::certificate(&mut scrape, "ca", &path);
    host::certificate(&mut scrape, "cert", folder.path());
    host::revocation_list(&mut scrape, &path);
    let text = Arc::new(scrape).text().unwrap();
    // `date -u -d 2030-01-01 +%s`
    for (file, end) in [("ca", 1_893_456_000), ("cert", 0), ("crl", 0)] {
        let line =
            format!("quorate_certificate_end_timestamp_seconds{{file=\"{file}\"}} {end}.0\n");
        assert!(text.contains(&line), "{text}");
    }
}
