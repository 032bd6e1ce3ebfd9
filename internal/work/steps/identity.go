package steps

import (
	"bytes"
	"encoding/json"

	"dominion/blob"
	"dominion/internal/work/callargs"
)

// Identify returns a text that is equal for two steps that do the same. It may contain secrets. It leaves out the
// modification times of copied files, which differ in each checkout of a repository.
func (l *List) Identify(i int) string {
	step := l.Steps[i]
	var put callargs.PutIn
	if step.Call != callargs.MethodPut || json.Unmarshal(step.With, &put) != nil {
		return string(encode(step))
	}
	manifest, err := blob.ReadManifest(bytes.NewReader(l.Files[put.Manifest]))
	if err != nil {
		return string(encode(step))
	}

	for at := range manifest.Entries {
		manifest.Entries[at].Mtime = 0
	}
	args := membersOf(step.With)
	delete(args, "manifest_size")
	args["manifest"] = encode(manifest.Entries)
	step.With = encode(args)
	return string(encode(step))
}
