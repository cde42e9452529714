// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity ^0.8.0;

interface Vm {
    function envAddress(string calldata name) external view returns (address);
    function startBroadcast() external;
}

interface Token {
    function transfer(address to, uint256 amount) external returns (bool);
}

contract Pay {
    Vm constant vm = Vm(address(uint160(uint256(keccak256("hevm cheat code")))));

    function run() external {
        address payee = vm.envAddress("PAYEE");
        Token token = Token(vm.envAddress("TOKEN"));
        vm.startBroadcast();
        payable(payee).transfer(21);
        // Two equal calls with different nonces are two payments.
        require(token.transfer(payee, 22) && token.transfer(payee, 22));
    }
}
