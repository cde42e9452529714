package quorate.wallet

import java.io.ByteArrayOutputStream
import java.io.IOException
import java.net.HttpURLConnection
import java.net.URI
import java.net.URISyntaxException
import java.util.concurrent.ExecutionException
import java.util.concurrent.FutureTask
import java.util.concurrent.TimeUnit
import kotlin.concurrent.thread

private val HEADER_NAME: Regex = Regex("[\\w!#$%&'*+.^`|~-]+")

/**
 * Reaches the wallet server at [url]. [headers] returns the account's login, without waiting for the user.
 * A header that is not printable ASCII is left out.
 */
class HttpTransport(url: String, private val headers: () -> Map<String, String>) : Transport {
    private val baseUrl: String = url.trimEnd('/')

    init {
        if (!isPrivate(url)) throw DeviceException.Failed(ErrorCode.INVALID_ARGUMENT, "invalid server URL; use an https URL")
    }

    override fun post(path: String, body: ByteArray, timeoutMs: ULong, maxBytes: ULong): HttpResponse {
        val connection = URI(baseUrl + path).toURL().openConnection() as HttpURLConnection
        connection.instanceFollowRedirects = false
        connection.doOutput = true
        connection.connectTimeout = timeoutMs.toInt().coerceAtLeast(1)
        connection.readTimeout = connection.connectTimeout
        connection.setRequestProperty("Content-Type", "application/octet-stream")
        // A veto needs no login, and whoever has started a recovery may have broken it.
        for ((name, value) in runCatching(headers).getOrDefault(emptyMap())) {
            if (HEADER_NAME.matches(name) && value.all { it in ' '..'~' }) connection.setRequestProperty(name, value)
        }
        // The connection's timeout restarts with each byte, so a server could hold the call for ever.
        val exchange = FutureTask { exchange(connection, body, maxBytes.toInt()) }
        thread(isDaemon = true) { exchange.run() }
        try {
            return exchange.get(timeoutMs.toLong(), TimeUnit.MILLISECONDS)
        } catch (error: ExecutionException) {
            throw error.cause ?: error
        } finally {
            if (exchange.cancel(true)) thread(isDaemon = true) { connection.disconnect() }
        }
    }
}

private fun isPrivate(url: String): Boolean = try {
    with(URI(url)) { scheme == "https" || (scheme == "http" && host in setOf("localhost", "127.0.0.1", "[::1]")) }
} catch (_: URISyntaxException) {
    false
}

private fun exchange(connection: HttpURLConnection, body: ByteArray, maxBytes: Int): HttpResponse {
    connection.outputStream.use { it.write(body) }
    val status = connection.responseCode
    val reply = ByteArrayOutputStream()
    val buffer = ByteArray(DEFAULT_BUFFER_SIZE)
    (if (status < HttpURLConnection.HTTP_BAD_REQUEST) connection.inputStream else connection.errorStream)?.use { stream ->
        while (!Thread.interrupted()) {
            val count = stream.read(buffer)
            if (count < 0) break
            reply.write(buffer, 0, count)
            if (reply.size() > maxBytes) throw IOException("the reply has over $maxBytes bytes")
        }
    }
    return HttpResponse(status.toUShort(), reply.toByteArray())
}
