// Package copy copies files to and from a machine.
//
// put writes the files that a manifest lists (package blob). It fetches the manifest and each changed file
// by digest from the overlord that delivered the call. Package download verifies them, and resumes an
// interrupted transfer. The small files of a tree are fetched and synced in batches. Package prune deletes what
// the manifest lacks, if the order asks for that.
//
// get sends files as live output: see Frame.
package copy

import (
	"dominion/internal/modules/guarded"
	"dominion/internal/modules/nextstart"
	"dominion/internal/modules/prune"
	"dominion/internal/work/callargs"
	"dominion/module"
)

// MethodGet is the full name of the method that fetches files.
const MethodGet = "copy.get"

// Module is the module's method table.
var Module = module.Module{
	Name: "copy",
	Doc:  "Copies files and directories of any size to and from a machine. dominion copy and dominion fetch use it.",
	Methods: []module.Method{
		module.Func("put", "Writes the files listed in a manifest. The manifest and the files are downloaded from "+
			"the overlord.",
			module.Change,
			nextstart.Guard(guarded.Wrap(put)), module.MethodOptions{Timeout: -1, Resume: guarded.Resume[PutOut]}),
		module.Func("get", "Sends a file, or the files of a directory, as live output.", module.Read, get, module.MethodOptions{Timeout: -1}),
	},
}

// PutOut is the output of put.
type PutOut struct {
	Changed bool  `json:"changed" doc:"whether anything other than a modification time was changed, or would be"`
	Written int   `json:"written" doc:"number of files, directories and links that were written, created, or whose mode, owner or time was changed"`
	Bytes   int64 `json:"bytes" doc:"bytes of the files that were written"`

	RealPath    string   `json:"real_path,omitempty" doc:"where the copy went, if the destination is a symbolic link"`
	Changes     []string `json:"changes,omitempty" doc:"one line for each path that changes, with modes and owners; with dry_run or diff only"`
	MoreChanges int      `json:"more_changes,omitempty" doc:"number of changed paths omitted from the changes field"`
	Diff        string   `json:"diff,omitempty" doc:"unified diff of text files up to 4 MiB; with dry_run or diff only"`
	DiffCut     uint64   `json:"diff_cut,omitempty" doc:"number of bytes omitted from the diff"`
	Failed      []string `json:"failed,omitempty" doc:"the first 20 files that failed, with the reasons; the other files were copied"`
	prune.Report
	nextstart.Notice
	callargs.GuardOut
	OtherModes int `json:"other_modes,omitempty" doc:"number of existing files whose permissions still differ from the source; mode=source changes them"`
}

// LocateOutcome serves guarded.Wrap.
func (o *PutOut) LocateOutcome() (*bool, *callargs.GuardOut) { return &o.Changed, &o.GuardOut }

// Progress is one line of live output of put.
type Progress struct {
	Have  int64 `json:"have"`            // bytes of the manifest's files that are in place or already received
	Files int   `json:"files,omitempty"` // It counts the regular files that are done.
}
