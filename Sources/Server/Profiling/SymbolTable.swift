import ApusBase
import CApusSampler
import CApusZlib
import Glibc

/// The function symbols in a 64-bit ELF file, which elf(5) describes.
///
/// The loader does not check sections, and tools may cut them off. So no offset is trusted.
struct SymbolTable {
  /// `packaging/embed-functions` keeps the symbols of a stripped program there.
  private static let embeddedSection = ".apus_functions"
  private static let embeddedBytesMax = 64 << 20

  let file: UnsafeRawBufferPointer

  /// Reads the running program, even if an upgrade has replaced its file (proc_pid_exe(5)).
  static func symbolsOfProgram(at addresses: [UInt]) -> [UInt: String] {
    guard let own = try? File("/proc/self/exe", O_RDONLY), let count = try? own.byteCount() else {
      return [:]
    }
    return withMapping(of: own.descriptor, count: count) { file in
      let program = SymbolTable(file: UnsafeRawBufferPointer(file))
      guard let packed = program.section(embeddedSection) else {
        return program.symbols(at: addresses)
      }
      // The allocator would keep these megabytes after the profile.
      return withMapping(of: nil, count: embeddedBytesMax) {
        SymbolTable(file: unpack(packed, into: $0)).symbols(at: addresses)
      }
    }
  }

  /// Maps a file, or else writable pages that take memory only once they are used.
  private static func withMapping(
    of descriptor: Int32?, count: Int, _ find: (UnsafeMutableRawBufferPointer) -> [UInt: String]
  ) -> [UInt: String] {
    let (access, kind) = descriptor == nil ? (PROT_WRITE, MAP_ANONYMOUS) : (0, 0)
    let start = mmap(nil, count, PROT_READ | access, MAP_PRIVATE | kind, descriptor ?? -1, 0)
    guard start != MAP_FAILED else { return [:] }
    defer { munmap(start, count) }
    return find(UnsafeMutableRawBufferPointer(start: start, count: count))
  }

  /// Empty if the input is damaged, or does not fit.
  private static func unpack(
    _ packed: UnsafeRawBufferPointer, into output: UnsafeMutableRawBufferPointer
  ) -> UnsafeRawBufferPointer {
    var stream = z_stream()
    stream.next_in = .init(mutating: packed.assumingMemoryBound(to: UInt8.self).baseAddress)
    stream.avail_in = UInt32(clamping: packed.count)
    stream.next_out = output.assumingMemoryBound(to: UInt8.self).baseAddress
    stream.avail_out = UInt32(clamping: output.count)
    let isComplete = withUnsafeMutablePointer(to: &stream) { stream in
      defer { inflateEnd(stream) }
      let (gzipWindow, size) = (MAX_WBITS + 16, Int32(MemoryLayout<z_stream>.size))
      return inflateInit2_(stream, gzipWindow, zlibVersion(), size) == Z_OK
        && inflate(stream, Z_FINISH) == Z_STREAM_END
    }
    return UnsafeRawBufferPointer(rebasing: output.prefix(isComplete ? Int(stream.total_out) : 0))
  }

  private func symbols(at addresses: [UInt]) -> [UInt: String] {
    guard let table = section(".symtab"), let names = section(".strtab") else { return [:] }
    let addresses = addresses.sorted()
    var found: [UInt: String] = [:]
    for symbol in table.records(of: Elf64_Sym.self) where symbol.st_info & 15 == STT_FUNC {
      let start = UInt(symbol.st_value)
      let later = addresses[addresses.indices.partitionPoint { addresses[$0] < start }...]
      for address in later.prefix(while: { $0 - start < symbol.st_size })
      where found[address] == nil {
        found[address] = names.text(at: symbol.st_name)
      }
    }
    return found
  }

  private func section(_ name: String) -> UnsafeRawBufferPointer? {
    guard let header = file.records(of: Elf64_Ehdr.self).first else { return nil }
    let sections = file.part(at: header.e_shoff).records(of: Elf64_Shdr.self)
      .prefix(Int(header.e_shnum))
    guard let names = sections.dropFirst(Int(header.e_shstrndx)).first else { return nil }
    return sections.first { file.part(at: names.sh_offset).text(at: $0.sh_name) == name }
      .map { file.part(at: $0.sh_offset, count: $0.sh_size) }
  }
}

extension UnsafeRawBufferPointer {
  fileprivate func part(at offset: UInt64, count: UInt64 = .max) -> Self {
    Self(rebasing: dropFirst(Int(clamping: offset)).prefix(Int(clamping: count)))
  }

  fileprivate func text(at offset: UInt32) -> String {
    String(decoding: dropFirst(Int(offset)).prefix { $0 != 0 }, as: UTF8.self)
  }

  fileprivate func records<Record: BitwiseCopyable>(of type: Record.Type) -> some Collection<Record>
  {
    let size = MemoryLayout<Record>.size
    return (0..<count / size).lazy.map { loadUnaligned(fromByteOffset: $0 * size, as: type) }
  }
}
