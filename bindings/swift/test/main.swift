// Creates a wallet on the test server and signs. It writes the key, the message and the signature to files, for OpenSSL.

import Foundation
import QuorateWallet

#if canImport(FoundationNetworking)
  import FoundationNetworking
#endif

/// For this test only: it is not durable. One wallet's calls take turns, so it needs no lock.
final class MemoryStorage: Storage, @unchecked Sendable {
  private var snapshot: Snapshot?

  func load() -> Snapshot? { snapshot }

  func save(expected: Data?, content: Data) -> Data? {
    guard snapshot?.version == expected else { return nil }
    snapshot = Snapshot(version: randomBytes(), content: content)
    return snapshot?.version
  }
}

/// For this test only: it follows redirects, and does not limit a reply's size.
final class TestTransport: Transport, @unchecked Sendable {
  private let url: String
  private var reply: HttpResponse?

  init(url: String) { self.url = url }

  func post(path: String, body: Data, timeoutMs: UInt64, maxBytes: UInt64) throws -> HttpResponse {
    var request = URLRequest(url: URL(string: url + path)!, timeoutInterval: Double(timeoutMs) / 1000)
    request.httpMethod = "POST"
    request.httpBody = body
    request.setValue("Bearer test", forHTTPHeaderField: "Authorization")

    let done = DispatchSemaphore(value: 0)
    URLSession.shared.dataTask(with: request) { data, response, _ in
      self.reply = (response as? HTTPURLResponse).map { HttpResponse(status: UInt16($0.statusCode), body: data ?? Data()) }
      done.signal()
    }.resume()
    done.wait()
    guard let reply else { throw URLError(.cannotConnectToHost) }
    return reply
  }
}

func randomBytes() -> Data { Data((0..<32).map { _ in UInt8.random(in: .min ... .max) }) }

func expectFailure(_ expected: ErrorCode, _ call: () throws -> Any) throws {
  do {
    _ = try call()
    fatalError("the call succeeded; expected \(expected)")
  } catch DeviceError.Failed(let code, let reason) {
    precondition(code == expected, "got \(code) (\(reason)); expected \(expected)")
  }
}

let transport = TestTransport(url: CommandLine.arguments[1])
let serverKey = CommandLine.arguments[2]
let storage = MemoryStorage()
let recoveryKey = try GuardianKey(seed: randomBytes())
let message = Data("a payment".utf8)

// ANCHOR: sign
let wallet = Wallet(name: "first", serverKey: serverKey, transport: transport, storage: storage)
let guardians = Guardians(threshold: 1, members: [recoveryKey.guardian()])
let card = try wallet.create(keyType: .ed25519, guardians: guardians).card
let answer = try recoveryKey.rehearse(card: card, rehearsal: wallet.rehearse(), guardians: guardians)
_ = try wallet.confirmRehearsal(answers: [answer])

let items = [Item(scheme: .ed25519, preimage: message)]
let signatures = try wallet.sign(items: items, idempotencyKey: "payment-1")
// ANCHOR_END: sign

// The test server declines a context of one zero byte.
try expectFailure(.declined) { try wallet.sign(items: items, idempotencyKey: "payment-2", context: Data([0])) }

let copySecret = randomBytes()
try wallet.setCopySecret(secret: copySecret)
_ = try wallet.enableCopy()
let second = Wallet(name: "first", serverKey: serverKey, transport: transport, storage: MemoryStorage())
try second.setCopySecret(secret: copySecret)
_ = try second.importCopy()

// The start of an Ed25519 SubjectPublicKeyInfo (RFC 8410, section 10.1). OpenSSL verifies with the second device's key.
let keyPrefix = Data(base64Encoded: "MCowBQYDK2VwAyEA")!
try (keyPrefix + second.publicKey()).write(to: URL(fileURLWithPath: "key.der"))
try message.write(to: URL(fileURLWithPath: "message"))
try signatures[0].bytes.write(to: URL(fileURLWithPath: "signature"))
