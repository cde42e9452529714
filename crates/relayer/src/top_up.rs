//! Sends gas from a wallet's main address to a deposit address, as an ordinary transfer.

use quorate_client::{Client, Error, Fix, Transfer, TransferState};
use quorate_policy::{amount::Amount, initiator::InitiatorKey, internal::deposit::WalletSelector};

use crate::driver::Digest;

/// The most top-ups for one transfer. More than one is needed only if fees rise.
const MAX_TOP_UPS: u8 = 4;

/// The machine that initiates top-ups. A rule of the policy limits what it can send.
pub(crate) struct GasStation {
    pub(crate) initiator: String,
    pub(crate) key: Box<dyn InitiatorKey>,
}

/// The state of the top-ups for one transfer.
#[derive(Debug)]
pub(crate) enum TopUp {
    Submitted,
    Pending,
    /// None can be made, for this reason.
    Unavailable(String),
}

impl GasStation {
    /// Submits a top-up for the transfer that lacks gas, unless one is still open. The idempotency
    /// keys follow from that transfer's id, so a restart or a second instance adds none.
    pub(crate) async fn top_up(
        &self,
        client: &Client,
        account: &str,
        transfer: Digest,
        amount: Amount,
    ) -> Result<TopUp, Error> {
        let Ok(WalletSelector { wallet, child: Some(child), .. }) = WalletSelector::parse(account)
        else {
            return Ok(TopUp::Unavailable("only deposit addresses are topped up".to_owned()));
        };
        let mut last = String::new();
        for number in 0..MAX_TOP_UPS {
            let key = format!("gas:{}:{number}", hex::encode(transfer));
            match client.transfer_by_key(&self.initiator, &key).await {
                Ok(status) if status.state.is_settled() => last = status.detail,
                Ok(_) => return Ok(TopUp::Pending),
                Err(Error::Fix(Fix::Unknown { .. })) => {
                    let selector = format!("{wallet}/to/{child}");
                    let amount = format!("{amount} base units of native");
                    let mut request = Transfer::new(selector, amount, "", key, &self.initiator);
                    request.note = format!("Gas for transfer {}", hex::encode(transfer));
                    let status = client.send_transfer(&request, &*self.key).await?;
                    return Ok(match status.state {
                        TransferState::Void => TopUp::Unavailable(status.detail),
                        _ => TopUp::Submitted,
                    });
                }
                Err(error) => return Err(error),
            }
        }
        Ok(TopUp::Unavailable(format!("all {MAX_TOP_UPS} top-ups are used; the last: {last}")))
    }
}
