// Creates, signs and recovers against the test server. Bouncy Castle verifies the signatures.

import org.bouncycastle.asn1.sec.SECNamedCurves
import org.bouncycastle.crypto.params.ECDomainParameters
import org.bouncycastle.crypto.params.ECPublicKeyParameters
import org.bouncycastle.crypto.signers.ECDSASigner
import org.bouncycastle.math.ec.rfc8032.Ed25519
import quorate.wallet.DeviceException
import quorate.wallet.ErrorCode
import quorate.wallet.FileStorage
import quorate.wallet.GuardianKey
import quorate.wallet.Guardians
import quorate.wallet.HttpTransport
import quorate.wallet.Item
import quorate.wallet.KeyType
import quorate.wallet.RecoveryRequest
import quorate.wallet.Scheme
import quorate.wallet.Transport
import quorate.wallet.Wallet
import java.io.File
import java.math.BigInteger
import java.security.MessageDigest
import java.security.SecureRandom
import javax.crypto.KeyGenerator
import javax.crypto.SecretKey
import kotlin.test.assertContentEquals
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertNull
import kotlin.test.assertTrue

private fun newKey(): SecretKey = KeyGenerator.getInstance("AES").generateKey()

private fun assertFails(code: ErrorCode, call: () -> Unit): Unit =
    assertEquals(code, assertFailsWith<DeviceException.Failed>(block = call).code)

private fun assertSigns(wallet: Wallet, key: ByteArray) {
    val message = "a payment".toByteArray()
    val scheme = if (key.size == 32) Scheme.ED25519 else Scheme.ECDSA_SHA256
    val signature = wallet.sign(listOf(Item(scheme, message, "m/0/7")), "payment-1").single().bytes
    if (scheme == Scheme.ED25519) return assertTrue(Ed25519.verify(signature, 0, key, 0, message, 0, message.size))
    val curve = ECDomainParameters(SECNamedCurves.getByName("secp256k1"))
    val verifier = ECDSASigner().apply { init(false, ECPublicKeyParameters(curve.curve.decodePoint(key), curve)) }
    val (r, s) = listOf(0, 32).map { BigInteger(1, signature, it, 32) }
    assertTrue(verifier.verifySignature(MessageDigest.getInstance("SHA-256").digest(message), r, s))
}

private fun createSignAndRecover(keyType: KeyType, folder: File, url: String, serverKey: String) {
    val name = keyType.name.lowercase()
    val storeKey = newKey()
    val keys = List(3) { GuardianKey(ByteArray(32).also(SecureRandom()::nextBytes)) }
    // ANCHOR: create
    val transport = HttpTransport(url) { mapOf("Authorization" to "Bearer test") }
    val wallet = Wallet(name, serverKey, transport, FileStorage(File(folder, name), storeKey))
    val guardians = Guardians(2u, keys.map { it.guardian() })
    val card = wallet.create(keyType, guardians).card
    // ANCHOR_END: create
    assertFails(ErrorCode.NOT_RECOVERABLE) { wallet.publicKey() }

    fun open(file: String, key: SecretKey = storeKey, http: Transport = transport): Wallet =
        Wallet(name, serverKey, http, FileStorage(File(folder, file), key))

    assertEquals(3, wallet.confirmRehearsal(keys.map { it.rehearse(card, wallet.rehearse(), guardians) }).size)
    val publicKey = wallet.publicKey("m/0/7")
    assertSigns(wallet, publicKey)
    val loggedOut = open(name, http = HttpTransport(url) { error("no session") })
    assertFails(ErrorCode.LOGIN_REQUIRED) { assertSigns(loggedOut, publicKey) }
    assertFails(ErrorCode.LOCKED) { open(name, newKey()).info() }
    assertFails(ErrorCode.STORAGE) { open("missing/folder").info() }
    assertEquals(1u, open(name).refresh().epoch)
    assertSigns(wallet, publicKey)

    val copySecret = ByteArray(32).also(SecureRandom()::nextBytes)
    val second = open("$name-second").apply { setCopySecret(copySecret) }
    assertFails(ErrorCode.NO_COPY) { second.importCopy() }
    wallet.setCopySecret(copySecret)
    assertTrue(wallet.enableCopy().hasCopy)
    second.importCopy()
    assertSigns(second, publicKey)

    val next = open("$name-next")
    assertNull(next.info())
    fun start(): RecoveryRequest = next.requestRecovery(card, guardians).also { (request, code) ->
        val approvals = keys.take(2).map { it.approve(card, request, code, guardians) }
        assertFails(ErrorCode.TOO_FEW_GUARDIANS) { next.startRecovery(request, approvals.take(1)) }
        assertEquals(next.startRecovery(request, approvals), wallet.sync()?.readyAtMs)
    }
    val malformed = open(name, http = HttpTransport(url) { mapOf("Authorization" to "a\nb", "a\nb" to "c") })
    for (device in listOf(loggedOut, malformed)) {
        val vetoed = start()
        device.vetoRecovery()
        assertFails(ErrorCode.STALE_REQUEST) { next.releaseBackup(vetoed.request) }
    }
    next.releaseBackup(start().request)
    loggedOut.vetoRecovery()
    assertSigns(wallet, publicKey)
    assertEquals(true, wallet.info()?.shouldChangeGuardians)

    val (request, code) = start()
    val release = next.releaseBackup(request)
    next.restore(request, keys.drop(1).map { it.release(card, release, code) })
    assertSigns(next, publicKey)
    assertFails(ErrorCode.WRONG_DEVICE) { assertSigns(wallet, publicKey) }
}

private fun staleHandleCannotWrite(file: File) {
    val storage = FileStorage(file, newKey())
    val first = storage.save(null, byteArrayOf(1))
    storage.save(first, byteArrayOf(2))
    for (stale in listOf(null, first)) assertNull(storage.save(stale, byteArrayOf(3)))
    assertContentEquals(byteArrayOf(2), storage.load()?.content)
}

fun main(arguments: Array<String>) {
    val (program, folder) = arguments
    val server = ProcessBuilder(program, folder, "0").redirectError(ProcessBuilder.Redirect.INHERIT).start()
    try {
        val (_, url, _, serverKey) = server.inputStream.bufferedReader().readLine().split(" ")
        for (keyType in listOf(KeyType.ECDSA, KeyType.ED25519)) {
            createSignAndRecover(keyType, File(folder), url, serverKey)
            println("$keyType: created, signed, copied and recovered")
        }
        staleHandleCannotWrite(File(folder, "shared"))
        assertFails(ErrorCode.INVALID_ARGUMENT) { HttpTransport("http://wallet.invalid") { emptyMap() } }
    } finally {
        server.destroy()
    }
}
