//! The chains and RPC endpoints of a new configuration.

use std::path::Path;

use quorate_http::Target;
use quorate_policy::{chain::Chain, installed::networks::is_test_network};
use zeroize::Zeroizing;

use crate::{
    args::relayer::SecretArg,
    bounded,
    fail::{Exit, Fail},
    people,
};

/// The most endpoints that a configuration accepts for one chain.
const MAX_PER_CHAIN: usize = 16;
/// The most chains that a configuration accepts.
const MAX_CHAINS: usize = 64;

/// One `--endpoint`. Messages name it by its position, because its text may hold a secret.
struct Endpoint {
    chain: Chain,
    /// The URL without user name and password.
    url: Zeroizing<String>,
    /// `USER:PASSWORD`.
    basic_auth: Option<Zeroizing<String>>,
    target: Target,
}

impl Endpoint {
    fn parse(text: &str) -> Result<Self, String> {
        let form = "expected CHAIN=URL or CHAIN=@FILE, with a chain such as ethereum:1";
        let (chain, url) = text.split_once('=').ok_or(form)?;
        let chain = Chain::parse(chain.trim()).map_err(|_| form)?;
        let text = Zeroizing::new(match url.strip_prefix('@') {
            Some(file) => bounded::read_text(Path::new(file), bounded::KEY_FILE)
                .map_err(|fail| fail.message)?,
            None => url.to_owned(),
        });
        let text = text.trim();

        let (scheme, rest) = text.split_once("://").unwrap_or_default();
        let authority = rest.split(['/', '?']).next().unwrap_or_default();
        let user = authority.rsplit_once('@').map(|(user, _)| user);
        let rest = user.and_then(|user| rest.strip_prefix(user)?.strip_prefix('@')).unwrap_or(rest);
        let url = Zeroizing::new([scheme, "://", rest].concat());
        let target = Target::new(&url, None).map_err(|error| error.to_string())?;
        Ok(Self { chain, url, basic_auth: user.map(basic_auth).transpose()?, target })
    }

    /// Returns whether the URL is only a port of this machine. Any other may hold an API key, even
    /// in its host name.
    fn is_public(&self) -> bool {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".:[]".contains(&byte);
        let host = self.url.strip_prefix("http://");
        host.is_some_and(|host| host.trim_end_matches('/').bytes().all(is_plain))
    }
}

/// Decodes the user information of a URL (RFC 3986, section 3.2.1).
fn basic_auth(encoded: &str) -> Result<Zeroizing<String>, String> {
    let invalid = "expected USER:PASSWORD before the @, in printable ASCII, with %25 for a %";
    let mut parts = encoded.split('%');
    let mut pair = Zeroizing::new(String::with_capacity(encoded.len()));
    pair.push_str(parts.next().unwrap_or_default());
    for part in parts {
        let (digits, rest) = part.split_at_checked(2).ok_or(invalid)?;
        let mut byte = [0];
        hex::decode_to_slice(digits, &mut byte).map_err(|_| invalid)?;
        pair.extend(byte.map(char::from));
        pair.push_str(rest);
    }
    let is_printable = pair.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic());
    if is_printable && pair.contains(':') { Ok(pair) } else { Err(invalid.to_owned()) }
}

/// Validated endpoints, in the order of the command line.
pub(super) struct Endpoints(Vec<Endpoint>);

impl Endpoints {
    pub(super) fn parse(args: &[SecretArg]) -> Result<Self, Fail> {
        let mut all = Self(Vec::new());
        for (number, arg) in (1_u32..).zip(args) {
            let usage = |why: &str| {
                Fail::new(Exit::Usage, format_args!("--endpoint number {number}: {why}"))
                    .hint("nothing was written; correct it and run the command again")
            };
            let endpoint = Endpoint::parse(arg.expose()).map_err(|why| usage(&why))?;
            let chain = endpoint.chain;
            // One server would otherwise count twice towards the quorum.
            if all.of(chain).any(|earlier| earlier.target == endpoint.target) {
                return Err(usage("an earlier endpoint has the same URL"));
            }
            all.0.push(endpoint);
            if all.of(chain).count() > MAX_PER_CHAIN || all.chains().len() > MAX_CHAINS {
                let most =
                    format!("at most {MAX_CHAINS} chains with {MAX_PER_CHAIN} endpoints each");
                return Err(usage(&format!("{most} are allowed")));
            }
        }

        // The service would refuse such a configuration.
        for Endpoint { chain, url, .. } in &all.0 {
            let is_local = url.starts_with("http://");
            if !is_local && !is_test_network(*chain) && all.of(*chain).count() == 1 {
                let message =
                    format!("{chain} has one endpoint, which could report false payments");
                return Err(Fail::new(Exit::Usage, message)
                    .hint("nothing was written; repeat --endpoint for three independent ones"));
            }
        }
        Ok(all)
    }

    fn of(&self, chain: Chain) -> impl Iterator<Item = &Endpoint> {
        self.0.iter().filter(move |endpoint| endpoint.chain == chain)
    }

    pub(super) fn chains(&self) -> Vec<Chain> {
        let chains = self.0.iter().map(|endpoint| endpoint.chain);
        Vec::from_iter(std::collections::BTreeSet::from_iter(chains))
    }

    /// Returns a warning for each chain on which one endpoint can stop or deceive the service.
    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        self.chains().into_iter().filter(|chain| self.of(*chain).count() < 3).map(|chain| {
            format!("{chain} has fewer than three endpoints; for real funds, use three from independent operators")
        })
    }

    /// Writes the secret files into `dir`, and returns the `chain` and `endpoint` tables.
    pub(super) fn write(&self, dir: &Path, start_block: Option<u64>) -> Result<String, Fail> {
        let mut text = String::new();
        for chain in self.chains() {
            let table = chain.to_string().replace(':', "-");
            text.push_str(&format!("\n[chain.{table}]\nid = \"{chain}\"\n"));
            if let Some(block) = start_block {
                text.push_str(&format!("start_block = {block}\n"));
            }

            for (number, endpoint) in (1_u32..).zip(self.of(chain)) {
                let name = format!("{table}-{number}");
                let secret = |key: &str, ending: &str, value: &str| {
                    let file = format!("{name}.{ending}");
                    people::write_secret(&dir.join(&file), value.as_bytes())
                        .map(|()| format!("{key} = \"{file}\"\n"))
                };
                text.push_str(&format!("\n[endpoint.{name}]\nchain = \"{table}\"\n"));
                text.push_str(&if endpoint.is_public() {
                    format!("url = \"{}\"\n", *endpoint.url)
                } else {
                    secret("url_file", "url", &endpoint.url)?
                });
                if let Some(pair) = &endpoint.basic_auth {
                    text.push_str(&secret("basic_auth_file", "auth", pair)?);
                }
            }
        }
        Ok(text)
    }
}
