//! Headlines that a decoder words itself.
//!
//! A *headline* is the line that tells approvers what one transfer of a decoded transaction does.
//! It normally follows from the transfer's kind, such as a payment or an allowance.

/// The headline of a transfer whose kind alone would describe it wrongly, such as an NFT transfer
/// or a staking deposit. Only version 2 of the summary has them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Wording {
    template: String,
    /// The words after the number of such transfers, in the first headline of a batch.
    pub(crate) category: Option<&'static str>,
    /// Whether the transfer's amount is a quantity of its asset.
    pub(crate) has_amount: bool,
}

impl Wording {
    /// Creates a headline in which `{amount}` and `{to}` stand for the amount and the recipient
    /// with the policy's names. The template must not contain free text from the payload.
    pub(crate) fn new(template: impl Into<String>) -> Self {
        Self { template: template.into(), category: None, has_amount: true }
    }

    /// Counts the transfer under `category` in a batch, instead of under its kind.
    pub(crate) fn counted_as(self, category: &'static str) -> Self {
        Self { category: Some(category), ..self }
    }

    /// Leaves the transfer out of the totals of a batch.
    #[cfg(feature = "ethereum")]
    pub(crate) fn without_amount(self) -> Self {
        Self { has_amount: false, ..self }
    }

    /// Fills in the template. The recipient goes last, because its label may contain braces.
    pub(crate) fn render(&self, amount: &str, recipient: &str) -> String {
        self.template.replace("{amount}", amount).replace("{to}", recipient)
    }
}
