//! Short loops as straight-line code. A build that optimises for size, such as the WebAssembly
//! module, unrolls no loop by itself, and so would keep the words of the arithmetic in memory.

/// Runs `$body` like `for $index in 0..$count`. The count is a constant of at most 16.
macro_rules! unroll {
    ($index:ident in 0..$count:expr => $body:block) => {
        const { assert!($count <= 16) };
        // Only a closure that is an argument can have an attribute.
        let mut step = core::convert::identity(#[inline(always)] |$index: usize| $body);
        unroll!(step, $count, 0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
    };
    ($step:ident, $count:expr, $($index:literal)*) => {$(
        if const { $count > $index } {
            $step($index);
        }
    )*};
}

pub(crate) use unroll;
