import ApusBase
import ApusConfiguration
import ApusStorage
import RaftActor

// What an operator is told about a directory. No advice destroys data.

extension Verdict {
  /// Why the member cannot continue normally from the directory, or nil if it can.
  func problem(_ survey: Survey, _ layout: MemberDirectory) -> String? {
    let texts = Texts(survey: survey, layout: layout)
    switch self {
    case .empty, .etcd, .own: return nil
    case .incompleteCopy(let isStoreAhead):
      return isStoreAhead
        ? texts.ahead("the store", survey.store?.index)
        : survey.wal?.shortfall?.description
          ?? texts.databaseAhead
    case .refused(let refusal): return texts.text(of: refusal)
    }
  }
}

private struct Texts {
  let survey: Survey
  let layout: MemberDirectory

  private var replaceMember: String {
    "move \(layout.path) aside, then restore a snapshot or replace the member (member remove, "
      + "member add)"
  }

  private var storeIndex: LogIndex { survey.store?.index ?? 0 }
  private var walBase: LogIndex { survey.wal?.newestSnapshot ?? 0 }
  private var walEnd: LogIndex { survey.wal?.lastIndex ?? 0 }

  func ahead(_ file: String, _ index: LogIndex?) -> String {
    "\(file) holds entry \(index ?? 0), which the WAL lacks: entries that this member has "
      + "acknowledged are lost, so it must not vote. If this is a copy that was made while the member "
      + "ran, --force-new-cluster makes a new cluster from it. Otherwise \(replaceMember)"
  }

  var databaseAhead: String {
    ahead(layout.etcdStore, survey.database?.index)
      + ". Only \"apusutl snapshot restore --skip-hash-check\" of a copy of that file keeps the later entries"
  }

  func text(of refusal: Verdict.Refusal) -> String {
    switch refusal {
    case .interruptedRestore:
      "a restore into \(layout.path) was interrupted. Restore it again; a start now would create an "
        + "empty member"
    case .walMissing: missing(layout.wal)
    case .storeMissing: missing(layout.store)
    case .storeDamaged: survey.store?.damage?.description ?? "\(layout.store) is damaged"
    case .receivedSnapshotDamaged:
      "\(survey.receivedDamage ?? ""). Move \(layout.path) aside and replace the member (member "
        + "remove, member add)"
    case .databaseUnsupported: survey.database?.refusal ?? ""
    case .mislistedLearner(let learner):
      "etcd lists the learner \(learner.hex) as a voter after `member update`, so Apus would count "
        + "other voters than etcd. Start etcd again, remove that member unless its promotion has "
        + "succeeded, write a key, and repeat the takeover. Without a quorum, use `apusutl recover` "
        + "(docs/operate/disaster-recovery.md)"
    case .noSpaceForWayBack(let needed):
      "to take over \(layout.path) and keep the way back to etcd open, its disk needs "
        + "\(NumberText.size(needed)) of free space, but has \(NumberText.size(survey.freeBytes)). "
        + "Nothing was changed, and etcd can still start. Free disk space, or go on without the way "
        + "back: set ETCD_COMPATIBLE_WITH=off, or \"compatible-with: off\" in a --config-file"
    case .etcdStoreWithoutWAL:
      "\(layout.path) holds a store of etcd, but \(layout.wal) holds no log that goes with it. Nothing "
        + "was changed. Put the WAL back (--wal-dir says where it is), or create a new data directory "
        + "with \"apusutl snapshot restore \(layout.etcdStore) --skip-hash-check\""
    case .etcdStoreUnreadable:
      "\(survey.database?.damage ?? layout.etcdStore + " cannot be read"). Nothing was changed. Put "
        + "back an intact file, or \(replaceMember)"
    case .etcdStoreMismatch:
      "etcd's store \(layout.etcdStore) ends at entry \(survey.database?.index ?? 0), but its WAL covers "
        + "entries \(walBase) to \(walEnd): they do not belong together. Nothing was changed. Put back "
        + "matching files, or \(replaceMember)"
    case .walUnreadable: survey.walError?.description ?? "\(layout.wal) cannot be read"
    case .gap:
      "the store ends at entry \(storeIndex), the WAL begins after \(walBase), and the entries "
        + "between them are missing. Put back a store and a WAL that belong together, or \(replaceMember)"
    case .foreignWAL(let reason):
      "the store \(layout.store) and the WAL \(layout.wal) do not belong together: \(reason). Nothing "
        + "was changed. Put back a store and a WAL from the same directory, or \(replaceMember). "
        + "\"apusutl snapshot save FILE --data-dir \(layout.path) --accept-loss\" saves what the "
        + "store holds"
    case .twoStores: twoStores
    case .twoWALs:
      "\(layout.path) holds a WAL of its own, and --wal-dir names a different one. Nothing was "
        + "changed. If a snapshot was restored without --wal-dir, move \(layout.path) and "
        + "\(layout.wal) aside, and restore it again with that flag. If nothing was restored, move "
        + "\(MemberDirectory(layout.path).wal) aside"
    case .walPredatesRestore:
      "\(layout.etcdStore) was restored from a snapshot, but the WAL \(layout.wal) is from before "
        + "that restore. Nothing was changed. Move the WAL and \(layout.path) aside, and restore the "
        + "snapshot again, with the member's --wal-dir if it has one"
    }
  }

  private func missing(_ path: String) -> String {
    "\(path) is missing while the rest of the member's data is there. Starting without it could lose "
      + "acknowledged writes. Put it back, or \(replaceMember)"
  }

  private var twoStores: String {
    let isWALMixed = survey.walError != nil || survey.wal?.isSpliced == true
    let preferEtcd =
      isWALMixed
      ? "The WAL is not one intact log either, so to use the copied files, move \(layout.member) aside "
        + "and copy them into an empty directory"
      : "To use etcd's store, move \(layout.store) aside"
    return
      "\(layout.path) holds two stores that do not belong together: etcd's \(layout.etcdStore) and "
      + "Apus's \(layout.store). A backup or a rollback was probably copied over the directory. "
      + "Nothing was changed. \(preferEtcd). To use Apus's store, move \(layout.etcdStore) aside"
  }
}
