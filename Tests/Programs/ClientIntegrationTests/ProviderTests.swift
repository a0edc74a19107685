import Configuration
import ConfigurationTesting
import EtcdClient
import Testing

@Suite(.timeLimit(.minutes(1))) struct ProviderTests {
  @Test func passesThePackagesOwnTestOfProviders() async throws {
    let client = try connect()
    let values = [
      "string": ("Hello", "Other Hello"), "int": ("42", "24\n"), "double": ("3.14", "2.72"),
      "bool": ("true", "No"), "bytes": ("magic", "magic2"),
      "stringy/array": ("Hello,World", "Hello, Swift"), "inty/array": ("42,24", "16,32"),
      "doubly/array": ("3.14,2.72", "0.9,1.8"), "booly/array": ("true,false", "0,1,yes"),
      "byteChunky/array": ("bWFnaWM=,bWFnaWMy", "bWFnaWM=,bWFnaWMy,bWFnaWM="),
    ]
    for (key, (first, second)) in values {
      try await client.commit(.then(.put("app/\(key)", first), .put("app/other/\(key)", second)))
    }
    try await ProviderCompatTest(provider: EtcdProvider(client: client, prefix: "app/")).runTest()
  }

  @Test func showsNoSecret() async throws {
    let client = try connect()
    try await client.put("app/password", "1,hunter2")
    let provider = try await EtcdProvider(
      client: client, prefix: "app/", secretsSpecifier: .specific(["app/password"]))
    #expect(try provider.value(forKey: "password", type: .string).value?.isSecret == true)
    let error = #expect(throws: EtcdClientError.self) {
      try provider.value(forKey: "password", type: .intArray)
    }
    #expect(error?.message == "the value of app/password is not of type intArray")
    #expect(!"\(provider) \(provider.snapshot())".contains("hunter2"))
  }

  @Test func aFetchIsCurrentAndLeavesTheCopyWhole() async throws {
    let client = try connect()
    let settings = ConfigReader(provider: try await EtcdProvider(client: client, prefix: ""))
    try await client.commit(.then(.put("low", "1"), .put("high", "2")))
    #expect(try await settings.fetchInt(forKey: "low") == 1)
    #expect(settings.int(forKey: "low") == nil)
  }

  @Test func aWatchReportsOnlyItsSettingAndEndsWithItsTask() async throws {
    let (client, sizes) = (try connect(), Mailbox<Int?>())
    let provider = try await EtcdProvider(client: client, prefix: "")
    let settings = ConfigReader(provider: provider)
    let watch = Task {
      try await settings.watchInt(forKey: "size") { for await size in $0 { sizes.send(size) } }
    }
    #expect(await sizes.next() == .some(nil))
    // This precedes `run()`, which must not miss it.
    try await client.put("size", "1")
    try await running(provider) {
      #expect(await sizes.next() == 1)
      let before = settings.snapshot()
      try await client.put("color", "red")
      while settings.string(forKey: "color") == nil { try await Task.sleep(for: .milliseconds(50)) }
      #expect(before.string(forKey: "color") == nil)
      try await client.delete("size")
      #expect(await sizes.next() == .some(nil))
    }
    watch.cancel()
    try await watch.value
  }
}
