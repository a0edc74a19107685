import ApusBase

/// Decides whether a transfer has stalled. Any byte is progress, because S3 sends only a blank now
/// and then while it completes an upload (Amazon S3 API Reference, CompleteMultipartUpload).
/// libcurl's own limit cannot be lower than one byte a second (CURLOPT_LOW_SPEED_LIMIT).
struct StallDetector {
  let timeout: Duration
  private var byteCount = 0
  private var lastProgress: Instant

  init(timeout: Duration, start: Instant) {
    self.timeout = timeout
    lastProgress = start
  }

  /// - Parameter count: the bytes that have been sent and received so far.
  mutating func hasStalled(at count: Int, now: Instant) -> Bool {
    if count != byteCount { (byteCount, lastProgress) = (count, now) }
    return now - lastProgress >= timeout
  }
}
