// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity ^0.8.0;

interface Token {
    function transferFrom(address from, address to, uint256 amount) external returns (bool);
}

/// A batching contract that the decoder does not know, for testing rules with function signatures.
contract Batcher {
    struct Payment {
        Token token;
        address to;
        uint256 amount;
    }

    function payTokens(Token token, address[] calldata recipients, uint256[] calldata amounts) external {
        for (uint256 i; i < recipients.length; i++) {
            require(token.transferFrom(msg.sender, recipients[i], amounts[i]));
        }
    }

    function payMixed(Payment[] calldata payments) external {
        for (uint256 i; i < payments.length; i++) {
            require(payments[i].token.transferFrom(msg.sender, payments[i].to, payments[i].amount));
        }
    }

    /// Keeps whatever is attached beyond the amounts.
    function payCoins(address payable[] calldata recipients, uint256[] calldata amounts) external payable {
        for (uint256 i; i < recipients.length; i++) {
            recipients[i].transfer(amounts[i]);
        }
    }
}
