import ApusBase
import ApusScheduling
import ApusStorage

/// Keeps the previous values that slow watchers have yet to get when the store is about to lose them.
///
/// It copies them into their events. If a batch does not fit into the memory, its large values stay in
/// their files, which are pinned. Values are given up only if the disk lacks free space too.
final class UnsentValueKeeper {
  /// Only events hold the files, so that they are free as soon as those are sent.
  private struct Pin {
    weak var files: PinnedFiles?
  }

  private let store: StoreState
  private let readers: ReaderPool
  private let previous: PreviousValues
  private var unsaved: [ArraySlice<WatchEvent>] = []
  /// Whether values are being saved, so that a compaction must not remove them yet.
  private(set) var isSaving = false
  private var pins: [Pin] = []
  /// These pins give up their space once the values that fit into the memory have been copied.
  private var ending: (pins: [Pin], kept: Set<FileIdentity>, lists: [ArraySlice<WatchEvent>])?

  init(_ store: StoreState, _ readers: ReaderPool, _ previous: PreviousValues) {
    (self.store, self.readers, self.previous) = (store, readers, previous)
  }

  var canReleaseFiles: Bool { !isSaving && pins.contains { $0.files != nil } }

  /// The store must keep the values until ``isSaving`` is false.
  func save(_ batches: [UnsentBatch]) { save(distinctEvents(of: batches)) }

  /// The store need not keep the values. This thread only pins the large ones, and reads none of them.
  func saveAtOnce(_ batches: [UnsentBatch]) {
    let lists = distinctEvents(of: batches)
    for events in lists { pinValues(of: events, in: makePin()) }
    save(lists)
  }

  /// Gives disk space back. What is still unsent may fit into the memory by now.
  func releaseFiles(of batches: @autoclosure () -> [UnsentBatch]) {
    // After an error, nobody knows whether a release would free anything. The next tick tries again.
    guard let kept = try? store.backend.filesInUse(walDirectory: store.settings.walDirectory),
      pins.contains(where: { $0.files?.areAll(among: kept) == false })
    else { return }
    let lists = distinctEvents(of: batches()).filter { $0.contains { $0.pinnedValue != nil } }
    ending = (pins, kept, lists)
    save(lists)
  }

  private func distinctEvents(of batches: [UnsentBatch]) -> [ArraySlice<WatchEvent>] {
    var seen: Set<UnsentBatch.Identity> = []
    return batches.compactMap { batch in
      let events = batch.events
      return events.isEmpty || batch.identity.map { seen.insert($0).inserted } == false
        ? nil : events
    }
  }

  // MARK: - One slice at a time

  private func save(_ lists: [ArraySlice<WatchEvent>]) {
    unsaved += lists
    if !isSaving { saveNextBatch() }
  }

  private func saveNextBatch() {
    isSaving = !unsaved.isEmpty
    guard let batch = unsaved.popLast() else { return releaseEndingPins() }
    let events: [WatchEvent] = batch.filter(\.needsDisk)
    if events.reduce(0, { $0 + $1.deferredBytes }) <= store.settings.memory.freeForEvents {
      saveSlices(events[...], pinningIn: nil)
    } else {
      saveSlices(ArraySlice(events.lazy.filter(\.needsStore)), pinningIn: makePin())
    }
  }

  /// Even an empty slice goes to a reader, so that writes are applied between two batches.
  private func saveSlices(_ events: ArraySlice<WatchEvent>, pinningIn files: PinnedFiles?) {
    let slice = events.prefix(events.leading(bytesMax: Limits.readerBatchBytes).count)
    let finish = { [unowned self] in
      if let files {
        pinValues(of: slice, in: files)
      } else {
        for event in slice where event.needsDisk { copyValue(of: event) }
      }
      guard slice.count < events.count else { return saveNextBatch() }
      saveSlices(events.dropFirst(slice.count), pinningIn: files)
    }
    guard files != nil else { return previous.load(slice, then: finish) }
    readers.load(.locate(previous.storedRecords(of: slice)), then: finish)
  }

  private func copyValue(of event: WatchEvent) {
    // A read error may pass, so it does not replace a pin.
    guard let value = previous.deferredValue(of: event), !value.isEmpty || event.needsStore
    else { return }
    event.save(.copy(value), chargedTo: store.settings.memory.events)
  }

  // MARK: - Pins

  private func makePin() -> PinnedFiles {
    let files = PinnedFiles()
    pins.removeAll { $0.files == nil }
    pins.append(Pin(files: files))
    return files
  }

  private func pinValues(of events: ArraySlice<WatchEvent>, in files: PinnedFiles) {
    for event in events where event.needsStore {
      // If pinning fails, the copy meets the same error and reports it.
      if let revision = previous.record(of: event.key, before: event.revision),
        let pinned = try? store.buffers.pin(at: revision, in: files)
      {
        event.save(.pinned(pinned), chargedTo: store.settings.memory.events)
      } else {
        copyValue(of: event)
      }
    }
  }

  private func releaseEndingPins() {
    guard let ending = ending.take() else { return }
    for pin in ending.pins { pin.files?.release(except: ending.kept) }
    if ending.lists.joined().contains(where: { $0.pinnedValue?.isReleased == true }) {
      store.host.measured(.previousValuesReleased)
    }
  }
}
