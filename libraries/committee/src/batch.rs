//! Items that one approval covers, and their encoding: `u16 count | var item... | var context`.

use std::sync::Arc;

use quorate_core::codec::{DecodeError, Reader, Writer};

use crate::limits::MAX_PREIMAGE;
use crate::message::unknown;
use crate::{Error, ErrorKind, Item};

/// Bytes in the preimages and the context together. A full batch still fits one message.
const MAX_CONTENT: usize = 1_000_000;

/// Items of one key that a callback approves together, such as the inputs of a Bitcoin transaction.
///
/// The *context* carries what the callback needs to understand the items. A SegWit or Taproot
/// preimage has only a hash of the outputs, so pass the PSBT.
///
/// # Security
/// The context is the proposer's claim, and is not signed. The callback must compute the preimages
/// from it, and compare them, their paths and their schemes with the items.
///
/// A hostile proposer can obtain any subset of an approved batch, so each item must be safe alone.
/// For Bitcoin, require `SIGHASH_ALL` or `SIGHASH_DEFAULT`, and verify the amounts of SegWit v0
/// inputs against their previous transactions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    items: Arc<[Item]>,
    context: Arc<[u8]>,
}

impl Batch {
    /// The greatest number of items.
    pub const MAX_ITEMS: usize = 256;

    /// Creates a batch. The context may be empty.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`] unless there are 1 to 256 items, each preimage has at most
    /// 256 KiB, and preimages and context have at most 1,000,000 bytes together.
    pub fn new(items: Vec<Item>, context: impl Into<Vec<u8>>) -> Result<Self, Error> {
        let context: Vec<u8> = context.into();
        let count = items.len();
        if !(1..=Self::MAX_ITEMS).contains(&count) {
            return Err(ErrorKind::InvalidInput
                .with(format!("the batch has {count} items; pass 1 to {}", Self::MAX_ITEMS)));
        }

        let lengths = items.iter().map(|item| item.preimage.len());
        if let Some(position) = lengths.clone().position(|length| length > MAX_PREIMAGE) {
            return Err(ErrorKind::InvalidInput.with(format!(
                "the preimage at index {position} has more than 256 KiB; sign a shorter message"
            )));
        }

        let content = lengths.fold(context.len(), usize::saturating_add);
        if content > MAX_CONTENT {
            return Err(ErrorKind::InvalidInput.with(format!(
                "the preimages and the context have {content} bytes; pass at most {MAX_CONTENT}"
            )));
        }
        Ok(Self { items: items.into(), context: context.into() })
    }

    /// The items, in the order of their signatures.
    #[must_use]
    pub fn items(&self) -> &[Item] {
        &self.items
    }

    /// The proposer's description of the items. It is [untrusted](Self#security).
    #[must_use]
    pub fn context(&self) -> &[u8] {
        &self.context
    }

    pub(crate) fn write<'a>(&self, out: &'a mut Writer) -> &'a mut Writer {
        out.u16(u16::try_from(self.items.len()).unwrap_or(u16::MAX));
        for item in self.items() {
            out.var(&item.encode());
        }
        out.var(&self.context)
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let count = usize::from(reader.u16("count")?);
        if count > Self::MAX_ITEMS {
            return Err(unknown("count"));
        }

        let mut items = Vec::with_capacity(count);
        for _ in 0..count {
            items.push(Item::decode(reader.var("item", MAX_CONTENT)?)?);
        }
        let context = reader.var("context", MAX_CONTENT)?;
        Self::new(items, context).map_err(|_| unknown("batch"))
    }
}
