package agent

import (
	"crypto/ecdsa"
	"errors"
	"io/fs"

	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/internal/modules/command"
	"dominion/internal/modules/download"
	"dominion/internal/sys/statefile"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
	"dominion/internal/work/journal"
	"dominion/internal/work/maintenance"
)

// The core's files in the state directory.
var (
	// FileRevocations has the root's signed list, as received.
	FileRevocations = statefile.Declare[pki.RevocationList]("revoked", statefile.AwaitOverlord, statefile.OfRoot)
	// fileOtherLists has the signed lists with entries that FileRevocations lacks.
	fileOtherLists = statefile.DeclareJSON[[][]byte]("revoked.others", statefile.StartAfresh, statefile.OfRoot)
	// FileCheckpoints has the remembered checkpoints of overlords' audit logs.
	FileCheckpoints = statefile.Declare[audit.Memories]("checkpoints", statefile.StartAfresh, statefile.OfRoot)
	// fileSharers has the overlords that share a store with the machine's own overlords.
	fileSharers = statefile.DeclareJSON[map[string][]sharer]("sharers", statefile.StartAfresh, statefile.OfRoot)
	// fileBarred has the orders that were cancelled before they came.
	fileBarred = statefile.DeclareJSON[[]barredOrder]("barred", statefile.StartAfresh, statefile.OfRoot)
	// fileLater has the notes of calls that end after a restart of the agent.
	fileLater = statefile.DeclareJSON[map[string]note]("later", statefile.StartAfresh, statefile.OfIdentity)
	// filesDamaged are the copies that setAside keeps.
	filesDamaged = statefile.Declare[[]byte]("*.damaged", statefile.Ignore, statefile.OfMachine)

	// FileRoster has the newest version of the roster.
	FileRoster = statefile.Declare[roster.Version]("roster", statefile.RefuseOrders, statefile.OfMachine)
	// fileRosterDigest names that version, so that no older one can replace a damaged file.
	fileRosterDigest = statefile.Declare[string]("roster.digest", statefile.RefuseOrders, statefile.OfMachine)
	// fileMaintenance has the machine's own maintenance.
	fileMaintenance = statefile.DeclareJSON[maintenance.Period]("maintenance", statefile.RefuseChanges,
		statefile.OfMachine)

	// FileKey has Options.Key.
	FileKey = statefile.Declare[ecdsa.PrivateKey]("minion.key", statefile.DoNotStart, statefile.OfIdentity)
	// DirLog has Options.Own.
	DirLog = statefile.Declare[audit.FileLog]("log", statefile.StartAfresh, statefile.OfIdentity|statefile.OfRoot)
	// DirJournal has Options.Journal. It stays under a new root, so that no order runs twice.
	DirJournal = statefile.Declare[journal.Journal]("journal", statefile.StartAfresh, statefile.OfIdentity)
	// dirTimed has one sealed file for each order that waits for its time.
	dirTimed = statefile.Declare[fleetpb.Call]("timed", statefile.StartAfresh, statefile.OfIdentity|statefile.OfRoot)
	// dirSteps has a trail for each list that has begun, named after its job.
	dirSteps = statefile.Declare[trail]("steps", statefile.StartAfresh, statefile.OfIdentity|statefile.OfRoot)
	// dirIncoming has the unverified parts of large copies.
	dirIncoming = statefile.Declare[download.Stage]("incoming", statefile.Ignore, statefile.OfMachine)
	// dirOutputs has the long outputs of recent commands.
	dirOutputs = statefile.Declare[command.Spool]("outputs", statefile.Ignore, statefile.OfIdentity)
)

// ListFiles returns the declarations of the core's files.
func ListFiles() []statefile.Entry {
	return []statefile.Entry{
		FileRevocations.Entry, fileOtherLists.Entry, FileCheckpoints.Entry, fileSharers.Entry, fileLater.Entry,
		filesDamaged.Entry, FileRoster.Entry, fileRosterDigest.Entry, fileMaintenance.Entry, dirTimed.Entry,
		dirSteps.Entry, dirIncoming.Entry, DirJournal.Entry, DirLog.Entry, FileKey.Entry, fileBarred.Entry,
		dirOutputs.Entry,
	}
}

// savedFiles are the plain files that the core reads at its start, by name.
type savedFiles map[string][]byte

// ReadFile lets a declaration read from s.
func (s savedFiles) ReadFile(name string) ([]byte, error) {
	if s[name] == nil {
		return nil, fs.ErrNotExist
	}
	return s[name], nil
}

// saveFunc writes a file, and returns when it is durable.
type saveFunc func(name string, content []byte) error

// WriteFile lets a declaration write with save. A nil function saves nothing.
func (save saveFunc) WriteFile(name string, content []byte) error {
	if save == nil {
		return nil
	}
	return save(name, content)
}

func readSaved(dir *pki.Dir) (savedFiles, error) {
	saved := savedFiles{
		FileRoster.Name: ReadIfPresent(dir, FileRoster), fileRosterDigest.Name: ReadIfPresent(dir, fileRosterDigest),
	}
	for _, name := range []string{
		FileRevocations.Name, fileOtherLists.Name, FileCheckpoints.Name, fileSharers.Name, fileLater.Name,
		fileBarred.Name,
	} {
		content, err := dir.ReadFile(name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		saved[name] = content
	}
	return saved, nil
}

// ReadIfPresent returns nil only for a file that does not exist. One that cannot be read is empty, and so is damaged.
func ReadIfPresent(dir *pki.Dir, file statefile.File[[]byte]) []byte {
	content, _ := file.Read(dir)
	if _, missing := dir.Root().Lstat(file.Name); content == nil && errors.Is(missing, fs.ErrNotExist) {
		return nil
	}
	return append([]byte{}, content...)
}

// setAside reports a damaged file of the state directory, and keeps its content for a look.
func (a *Agent) setAside(name string, saved savedFiles, why error) {
	kept := filesDamaged.For(name)
	a.log.Error("a file in the state directory is damaged; continuing without it", "file", name, "copy", kept.Name,
		"error", why)
	keepFile(a, kept, saved[name])
}

// keepFile saves one file. A failure is only logged, and the state in memory stays in force.
func keepFile[T any](a *Agent, file statefile.File[T], value T) {
	if err := file.Write(a.save, value); err != nil {
		a.log.Error("cannot save a state file; its previous version will be used after a restart", "file",
			file.Name, "error", err)
	}
}
