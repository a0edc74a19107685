import ApusBase
import ApusHTTP
import CApusSampler
import Glibc

/// The function symbols in a 64-bit ELF file, which elf(5) describes.
///
/// The loader does not check sections, and tools may cut them off. So no offset is trusted.
struct SymbolTable {
  /// `packaging/embed-functions` keeps the symbols of a stripped program there.
  private static let embeddedSection = ".apus_functions"
  private static let embeddedBytesMax = 256 << 20

  let file: UnsafeRawBufferPointer

  /// Reads the running program, even if an upgrade has replaced its file (proc_pid_exe(5)).
  static func symbolsOfProgram(at addresses: [UInt]) -> [UInt: String] {
    let descriptor = open("/proc/self/exe", O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return [:] }
    defer { close(descriptor) }
    let count = lseek(descriptor, 0, SEEK_END)
    let start = mmap(nil, count, PROT_READ, MAP_PRIVATE, descriptor, 0)
    guard start != MAP_FAILED else { return [:] }
    defer { munmap(start, count) }
    let program = SymbolTable(file: UnsafeRawBufferPointer(start: start, count: count))
    guard let packed = program.section(embeddedSection),
      let embedded = try? Gzip.decompress(packed, limit: embeddedBytesMax)
    else { return program.symbols(at: addresses) }
    return embedded.withUnsafeBytes { SymbolTable(file: $0).symbols(at: addresses) }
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
