import Glibc
import Testing

@testable import ApusActors

extension ActorsSuite {
  @Suite struct StreamTests {
    @Test func anAcceptedConnectionOutlastsMinutesOfSilence() throws {
      let loop = try EventLoop()
      var probing: [Int32] = []
      let listener = try Listener.listen(on: .tcp(host: "127.0.0.1", port: 0), loop: loop) {
        server in
        for option in [TCP_KEEPINTVL, TCP_KEEPCNT] {
          var (value, size) = (Int32(0), socklen_t(4))
          getsockopt(server.descriptor, Int32(IPPROTO_TCP), option, &value, &size)
          probing.append(value)
        }
        loop.stop()
      }
      let target = ConnectAddress.tcp(host: "127.0.0.1", port: listener.boundPort)
      Connector.connect(to: target, timeout: .seconds(10), loop: loop) { _ in }
      withExtendedLifetime(listener) { run(loop) }
      #expect(probing == [30, 9])
    }

    /// The sender has gone by then: its end must not overtake what is left.
    @Test(arguments: [100, 16_384, 60_000]) func limitedConnectionIsReadOnceInATurn(total: Int)
      throws
    {
      let loop = try EventLoop()
      let place = ListenAddress.unix(path: temporarySocketPath("limited"))
      var turn = 0
      var reads: [(turn: Int, count: Int)] = []
      loop.onTurnEnd { turn += 1 }
      let listener = try Listener.listen(on: place, loop: loop) { server in
        server.readInTurn()
        server.startReading(
          onBytes: { reads.append((turn, $0.count)) },
          onEnd: { error in
            #expect(error == nil)
            loop.stop()
          })
      }
      Connector.connect(to: place, timeout: .seconds(2), loop: loop) { result in
        guard case .success(let client) = result else { return loop.stop() }
        client.write([UInt8](repeating: 7, count: total))
        client.close()
      }
      withExtendedLifetime(listener) { run(loop) }
      #expect(reads.reduce(0) { $0 + $1.count } == total && reads[0].count <= 16_384)
      #expect(Set(reads.map(\.turn)).count == reads.count)
    }

    @Test(arguments: ["tcp", "unix"])
    func echoesLargeDataWithBackPressureBothWays(network: String) throws {
      let loop = try EventLoop()
      let block = (0..<4099).map { UInt8(truncatingIfNeeded: $0 &* 31 >> 3) }
      var data: [UInt8] = []
      for _ in 0..<4096 { data.append(contentsOf: block) }
      let total = data.count
      let path = temporarySocketPath("echo")
      let onTCP = network == "tcp"
      let place = onTCP ? ListenAddress.tcp(host: "127.0.0.1", port: 0) : .unix(path: path)
      var serverStalls = 0
      var resumeClient = {}
      let listener = try Listener.listen(on: place, loop: loop) { server in
        server.startReading(
          onBytes: { bytes in
            server.write(bytes)
            if !server.isWritable {
              serverStalls += 1
              server.pauseReading()
              if serverStalls == 1 {
                LoopTimer(loop: loop) { resumeClient() }.schedule(after: .milliseconds(30))
              }
            }
          },
          onEnd: { error in
            #expect(error == nil)
            server.closeWhenFlushed()
          })
        server.onWritable = { server.resumeReading() }
      }
      let target = onTCP ? ConnectAddress.tcp(host: "127.0.0.1", port: listener.boundPort) : place
      var received = 0
      var clientStalls = 0
      Connector.connect(to: target, timeout: .seconds(2), loop: loop) { result in
        guard case .success(let client) = result else { return loop.stop() }
        var sent = 0
        func fill() {
          while sent < total && client.isWritable {
            let end = min(sent + 100_000, total)
            client.write(Array(data[sent..<end]))
            sent = end
          }
          if sent < total { clientStalls += 1 } else { client.shutdown() }
        }
        client.onWritable = { fill() }
        client.startReading(
          onBytes: { bytes in
            data.withUnsafeBytes { data in
              guard received + bytes.count <= total, let base = bytes.baseAddress else {
                Issue.record("too many bytes")
                return
              }
              let expected = data.baseAddress?.advanced(by: received)
              #expect(expected.map { memcmp($0, base, bytes.count) } == 0)
            }
            received += bytes.count
          },
          onEnd: { error in
            #expect(error == nil)
            client.close()
          })
        client.onClose = { loop.stop() }
        // Nobody reads for a while, until both ends have filled up.
        client.pauseReading()
        resumeClient = { client.resumeReading() }
        fill()
      }
      run(loop)
      #expect(received == total)
      #expect(serverStalls > 0)
      #expect(clientStalls > 0)
    }

    /// A connected socket whose other end nobody reads.
    private func connected(to port: UInt16) -> Int32 {
      let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
      var address = sockaddr_in()
      address.sin_family = sa_family_t(AF_INET)
      address.sin_port = port.bigEndian
      address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
      let size = socklen_t(MemoryLayout<sockaddr_in>.size)
      let status = withUnsafePointer(to: &address) {
        $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { connect(descriptor, $0, size) }
      }
      #expect(status == 0)
      return descriptor
    }

    /// With thousands of sockets ready, what the first have brought does not wait for the last.
    @Test func hooksRunBetweenReads() throws {
      let loop = try EventLoop()
      loop.readsBetweenHooksMax = 3
      var (reads, sinceHooks, most) = (0, 0, 0)
      loop.onTurnEnd { sinceHooks = 0 }
      let listener = try Listener.listen(on: .tcp(host: "127.0.0.1", port: 0), loop: loop) {
        server in
        server.startReading(
          onBytes: { _ in
            reads += 1
            sinceHooks += 1
            most = max(most, sinceHooks)
            if reads == 20 { loop.stop() }
          },
          onEnd: { _ in server.close() })
      }
      let clients = (0..<20).map { _ in connected(to: listener.boundPort) }
      for client in clients { #expect(write(client, "x", 1) == 1) }
      run(loop)
      #expect(reads == 20 && most == 3)
      for client in clients { close(client) }
    }

    @Test func aLightSocketDoesNotWaitForARoundOfBusyOnes() throws {
      let loop = try EventLoop()
      var (clients, reads, sinceHooks, most, passedAt) = ([Int32](), 0, 0, 0, Int.max)
      loop.onTurnEnd { sinceHooks = 0 }
      let listener = try Listener.listen(on: .tcp(host: "127.0.0.1", port: 0), loop: loop) {
        server in
        server.readInTurn()
        server.startReading(
          onBytes: { bytes in
            guard bytes[0] == 0 else {
              passedAt = reads
              return loop.stop()
            }
            usleep(2000)
            (reads, sinceHooks, most) = (reads + 1, sinceHooks + 1, max(most, sinceHooks + 1))
            if reads == 60 { #expect(write(clients[0], "x", 1) == 1) }
          },
          onEnd: { _ in server.close() })
      }
      clients = (0...20).map { _ in connected(to: listener.boundPort) }
      let sent = [UInt8](repeating: 0, count: 40_000)
      for client in clients.dropFirst() { #expect(write(client, sent, sent.count) == sent.count) }
      run(loop)
      #expect(most <= 4 && passedAt <= 62)
      for client in clients { close(client) }
    }

    /// Each read takes longer than an iteration may, and meanwhile the socket fills up again.
    @Test func aFloodedSocketDoesNotHoldUpTimers() throws {
      let (loop, total) = (try EventLoop(), 8 << 20)
      var (bytes, sinceTimer, most) = (0, 0, 0)
      LoopTimer(loop: loop) { sinceTimer = 0 }.schedule(after: .zero, every: .milliseconds(1))
      let listener = try Listener.listen(on: .tcp(host: "127.0.0.1", port: 0), loop: loop) {
        server in
        server.startReading(
          onBytes: {
            (bytes, sinceTimer) = (bytes + $0.count, sinceTimer + $0.count >> 18)
            most = max(most, sinceTimer)
            if $0.count == 256 << 10 { usleep(20_000) }
            if bytes == total { loop.stop() }
          },
          onEnd: { _ in server.close() })
      }
      let client = connected(to: listener.boundPort)
      let sender = try startThread(name: "sender") {
        _ = write(client, [UInt8](repeating: 1, count: total), total)
      }
      run(loop)
      pthread_join(sender, nil)
      #expect(bytes == total && most <= 3)
      close(client)
    }

    /// Hooks also run early where few sockets bring much.
    @Test func hooksRunBetweenManyBytes() throws {
      let loop = try EventLoop()
      let piece = 16 << 10
      var (bytes, sinceHooks, most) = (0, 0, 0)
      loop.onTurnEnd { sinceHooks = 0 }
      let listener = try Listener.listen(on: .tcp(host: "127.0.0.1", port: 0), loop: loop) {
        server in
        server.startReading(
          onBytes: {
            bytes += $0.count
            sinceHooks += $0.count
            most = max(most, sinceHooks)
            if bytes == 20 * piece { loop.stop() }
          },
          onEnd: { _ in server.close() })
      }
      let clients = (0..<20).map { _ in connected(to: listener.boundPort) }
      let sent = [UInt8](repeating: 1, count: piece)
      for client in clients { #expect(write(client, sent, piece) == piece) }
      run(loop)
      #expect(bytes == 20 * piece && most < EventLoop.bytesBetweenHooksMax + piece)
      for client in clients { close(client) }
    }

    @Test func aResetEndsAConnectionThatItsOwnerHasLeft() throws {
      let loop = try EventLoop()
      let listener = try Listener.listen(on: .tcp(host: "127.0.0.1", port: 0), loop: loop) {
        server in
        server.onClose = { loop.stop() }
        server.startReading(onBytes: { _ in }, onEnd: { _ in })
        server.write(Array("the last words".utf8))
        server.closeWhenFlushed()
      }
      let client = connected(to: listener.boundPort)
      var now = linger(l_onoff: 1, l_linger: 0)
      setsockopt(client, SOL_SOCKET, SO_LINGER, &now, socklen_t(MemoryLayout<linger>.size))
      close(client)
      run(loop)
    }

    @Test func aPeerThatTakesNothingIsNotWaitedForForEver() throws {
      let loop = try EventLoop()
      let listener = try Listener.listen(on: .tcp(host: "127.0.0.1", port: 0), loop: loop) {
        server in
        server.onClose = { loop.stop() }
        server.lingerTime = .milliseconds(30)
        server.startReading(onBytes: { _ in }, onEnd: { _ in })
        server.write([UInt8](repeating: 1, count: 32 << 20))
        server.closeWhenFlushed()
      }
      let client = connected(to: listener.boundPort)
      defer { close(client) }
      run(loop)
    }

    @Test func reportsRefusedConnections() throws {
      let loop = try EventLoop()
      var errors: [String] = []
      let collect = { (result: Result<StreamConnection, StreamError>) in
        errors.append(result.error?.description ?? "connected")
        if errors.count == 3 { loop.stop() }
      }
      for address in [
        ConnectAddress.tcp(host: "127.0.0.1", port: 1), .tcp(host: "localhost", port: 1),
        .unix(path: "/nonexistent/socket"),
      ] {
        Connector.connect(to: address, timeout: .seconds(1), loop: loop, completion: collect)
      }
      run(loop)
      #expect(
        errors.sorted() == [
          "dial tcp 127.0.0.1:1: connect: connection refused",
          "dial tcp 127.0.0.1:1: connect: connection refused",
          "dial unix /nonexistent/socket: connect: no such file or directory",
        ])
    }

    /// A full accept queue makes further connects wait without an answer.
    @Test func connectTimesOutAndCanBeCancelled() throws {
      let loop = try EventLoop()
      let full = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
      defer { close(full) }
      #expect(listen(full, 0) == 0)
      var bound = sockaddr_in()
      var length = socklen_t(MemoryLayout<sockaddr_in>.size)
      withUnsafeMutablePointer(to: &bound) { pointer in
        _ = getsockname(
          full, UnsafeMutableRawPointer(pointer).assumingMemoryBound(to: sockaddr.self), &length)
      }
      let port = UInt16(bigEndian: bound.sin_port)
      var pending: [Connector] = []
      var messages: [String] = []
      for index in 0..<6 {
        let connector = Connector.connect(
          to: .tcp(host: "127.0.0.1", port: port), timeout: .milliseconds(100), loop: loop
        ) { result in
          if index == 5 { messages.append("cancelled one called") }
          if let error = result.error {
            #expect(error.isTimeout)
            messages.append(error.description)
          }
        }
        pending.append(connector)
      }
      pending[5].cancel()
      let end = LoopTimer(loop: loop) { loop.stop() }
      end.schedule(after: .milliseconds(200))
      run(loop)
      #expect(!messages.isEmpty)
      #expect(messages.allSatisfy { $0 == "dial tcp 127.0.0.1:\(port): i/o timeout" })
    }

    /// Nothing is heard from one address of a host, as behind a firewall: the other one serves.
    @Test func anAddressThatDoesNotAnswerIsNotWaitedFor() throws {
      let loop = try EventLoop()
      var dead = sockaddr_in()
      dead.sin_family = sa_family_t(AF_INET)
      dead.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
      var size = socklen_t(MemoryLayout<sockaddr_in>.size)
      let full = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
      withUnsafeMutablePointer(to: &dead) {
        $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { address in
          #expect(bind(full, address, size) == 0 && getsockname(full, address, &size) == 0)
        }
      }
      #expect(listen(full, 0) == 0)
      let port = UInt16(bigEndian: dead.sin_port)
      // One more than an accept queue without length takes.
      let waiting = (0..<2).map { _ in
        let descriptor = socket(
          AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue), 0)
        withUnsafePointer(to: &dead) {
          _ = $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { connect(descriptor, $0, size) }
        }
        return descriptor
      }
      defer { for descriptor in waiting + [full] { close(descriptor) } }
      let listener = try Listener.listen(on: .tcp(host: "::1", port: port), loop: loop) {
        $0.close()
      }
      var peer = ""
      Connector.connect(
        to: .tcp(host: "localhost", port: port), timeout: .seconds(5), loop: loop
      ) { result in
        if case .success(let connection) = result {
          peer = connection.peerAddress
          connection.close()
        }
        loop.stop()
      }
      run(loop)
      #expect(peer == "[::1]:\(listener.boundPort)")
    }

    @Test func looksUpNames() throws {
      let loop = try EventLoop()
      var message = ""
      Connector.connect(
        to: .tcp(host: "no such host", port: 1), timeout: .seconds(2), loop: loop
      ) { result in
        message = result.error?.description ?? "connected"
        loop.stop()
      }
      run(loop)
      #expect(message.hasPrefix("dial tcp: lookup no such host: "))
    }

    @Test func closeInsideCallbacksIsReportedOnce() throws {
      let loop = try EventLoop()
      var closed: [String] = []
      var bytesAfterClose = 0
      let listener = try Listener.listen(on: .tcp(host: "127.0.0.1", port: 0), loop: loop) {
        server in
        server.onClose = { closed.append("server") }
        server.startReading(
          onBytes: { _ in
            if closed.contains("server") { bytesAfterClose += 1 }
            server.write([UInt8](repeating: 1, count: 4 << 20))
            server.close()
            server.close()
            server.write([1])
            server.shutdown()
            server.pauseReading()
            server.resumeReading()
          }, onEnd: { _ in Issue.record("end after close") })
      }
      Connector.connect(
        to: .tcp(host: "127.0.0.1", port: listener.boundPort), timeout: .seconds(1), loop: loop
      ) { result in
        guard case .success(let client) = result else { return loop.stop() }
        #expect(client.peerAddress == listener.localAddress)
        client.onClose = {
          closed.append("client")
          listener.close()
          listener.close()
          loop.stop()
        }
        client.startReading(onBytes: { _ in }, onEnd: { _ in client.close() })
        client.write([1, 2, 3])
      }
      run(loop)
      #expect(closed == ["server", "client"])
      #expect(bytesAfterClose == 0)
    }

    @Test func peerResetEndsReadingWithError() throws {
      let loop = try EventLoop()
      var message: String?
      let listener = try Listener.listen(on: .tcp(host: "127.0.0.1", port: 0), loop: loop) {
        server in
        // Closing with unread bytes makes the kernel send a reset.
        let timer = LoopTimer(loop: loop) { server.close() }
        timer.schedule(after: .milliseconds(20))
      }
      Connector.connect(
        to: .tcp(host: "127.0.0.1", port: listener.boundPort), timeout: .seconds(1), loop: loop
      ) { result in
        guard case .success(let client) = result else { return loop.stop() }
        client.write([1])
        client.startReading(
          onBytes: { _ in },
          onEnd: { error in
            message = error?.description
            loop.stop()
          })
      }
      run(loop)
      #expect(message?.hasPrefix("read tcp 127.0.0.1:") == true)
      #expect(message?.hasSuffix(": read: connection reset by peer") == true)
    }

    @Test func failedWriteClosesAConnectionThatNobodyReads() throws {
      let loop = try EventLoop()
      var closed = 0
      let listener = try Listener.listen(on: .tcp(host: "127.0.0.1", port: 0), loop: loop) {
        $0.close()
      }
      Connector.connect(
        to: .tcp(host: "127.0.0.1", port: listener.boundPort), timeout: .seconds(1), loop: loop
      ) { result in
        guard case .success(let client) = result else { return loop.stop() }
        let writer = LoopTimer(loop: loop) { client.write([1]) }
        writer.schedule(after: .milliseconds(1), every: .milliseconds(1))
        client.onClose = {
          closed += 1
          writer.cancel()
          loop.stop()
        }
      }
      run(loop)
      #expect(closed == 1)
    }

    @Test func stoppingTheLoopClosesConnections() throws {
      let loop = try EventLoop()
      var closed = 0
      let listener = try Listener.listen(on: .tcp(host: "127.0.0.1", port: 0), loop: loop) {
        server in
        server.onClose = { closed += 1 }
        loop.stop()
      }
      Connector.connect(
        to: .tcp(host: "127.0.0.1", port: listener.boundPort), timeout: .seconds(1), loop: loop
      ) {
        if case .success(let client) = $0 { client.onClose = { closed += 1 } }
      }
      run(loop)
      #expect(closed >= 1)
    }

    @Test func aStoppedLoopDoesNotWaitForWhatACloseCallbackOpens() throws {
      let loop = try EventLoop()
      var (wasOpened, hasFired) = (false, false)
      let listener = try Listener.listen(on: .tcp(host: "127.0.0.1", port: 0), loop: loop) {
        server in
        server.onClose = {
          wasOpened = true
          let timer = LoopTimer(loop: loop) { hasFired = true }
          timer.schedule(after: .seconds(5))
        }
        loop.stop()
      }
      Connector.connect(
        to: .tcp(host: "127.0.0.1", port: listener.boundPort), timeout: .seconds(1), loop: loop
      ) { _ in }
      run(loop)
      #expect(wasOpened && !hasFired)
    }
  }
}
