package quorate.wallet

import java.io.File
import java.io.FileOutputStream
import java.nio.channels.FileChannel
import java.nio.file.Files
import java.nio.file.NoSuchFileException
import java.nio.file.StandardCopyOption
import java.security.GeneralSecurityException
import javax.crypto.Cipher
import javax.crypto.SecretKey
import javax.crypto.spec.GCMParameterSpec

/**
 * Keeps one wallet in [file], whose folder must exist: `u8 1 | nonce 12 | AES-GCM ciphertext and tag`. On Android, use
 * `noBackupFilesDir`, and an AES [key] from the Keystore.
 */
class FileStorage(private val file: File, private val key: SecretKey) : Storage {
    override fun load(): Snapshot? = exclusively {
        // Its writer may have stopped before it was durable.
        flushFolder()
        read()?.let { Snapshot(version = it, content = decrypt(it)) }
    }

    override fun save(expected: ByteArray?, content: ByteArray): ByteArray? = exclusively {
        val sealed = try {
            encrypt(content)
        } finally {
            content.fill(0)
        }
        if (!read().contentEquals(expected)) return@exclusively null
        val draft = File("$file.draft")
        FileOutputStream(draft).use {
            it.write(sealed)
            it.fd.sync()
        }
        Files.move(draft.toPath(), file.toPath(), StandardCopyOption.ATOMIC_MOVE)
        flushFolder()
        sealed
    }

    /** The cipher chooses the nonce, as the Keystore requires. */
    private fun encrypt(snapshot: ByteArray): ByteArray {
        val cipher = Cipher.getInstance(CIPHER).apply { init(Cipher.ENCRYPT_MODE, key) }
        check(cipher.iv.size == NONCE_LENGTH) { "the cipher's nonce has another length; use the default provider" }
        return byteArrayOf(VERSION) + cipher.iv + cipher.doFinal(snapshot)
    }

    private fun decrypt(sealed: ByteArray): ByteArray {
        val start = 1 + NONCE_LENGTH
        check(sealed.size > start && sealed[0] == VERSION) { "the store is damaged or too new; update the application" }
        try {
            val cipher = Cipher.getInstance(CIPHER)
            cipher.init(Cipher.DECRYPT_MODE, key, GCMParameterSpec(TAG_BITS, sealed, 1, NONCE_LENGTH))
            return cipher.doFinal(sealed, start, sealed.size - start)
        } catch (_: GeneralSecurityException) {
            throw DeviceException.Failed(ErrorCode.LOCKED, "the wallet does not decrypt; use its key, or recover it in a new file")
        }
    }

    private fun read(): ByteArray? = try {
        Files.readAllBytes(file.toPath())
    } catch (_: NoSuchFileException) {
        null
    }

    private fun flushFolder(): Unit = FileChannel.open(file.absoluteFile.toPath().parent).use { it.force(true) }

    /** A file lock keeps out only other processes. */
    private fun <T> exclusively(operation: () -> T): T = synchronized(Companion) {
        FileOutputStream("$file.lock").use { stream -> stream.channel.lock().use { operation() } }
    }

    private companion object {
        private const val VERSION: Byte = 1
        private const val CIPHER: String = "AES/GCM/NoPadding"
        private const val NONCE_LENGTH: Int = 12
        private const val TAG_BITS: Int = 128
    }
}
