package steps

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"dominion/internal/text/input"
	"dominion/internal/work/callargs"
	"dominion/internal/work/copysource"
)

// MaxInline limits the bytes of scripts and copies that travel inside the list.
const MaxInline = 128 << 10

// Upload is a file that machines fetch from the overlord.
type Upload struct {
	Step    int
	Path    string
	Script  []byte   // It is nil for a copy, whose step needs SetManifest after the upload.
	Exclude []string // Exclude has the patterns of the files that a copy leaves out.

	// To and Kind are set for a copy that gives each machine its own files. Its step needs SetManifests.
	To   string
	Kind copysource.Kind
}

func (r *fileReader) locate(name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(r.dir, name)
}

func (r *fileReader) addScript(name string) (words, error) {
	f, err := os.Open(r.locate(name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	content, err := readAtMost(f, callargs.MaxScript)
	if err == nil {
		content, err = input.Decode(content)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	s, err := callargs.PrepareScript(name, content, "")
	if err != nil {
		return nil, fmt.Errorf("%s %w", name, err)
	}
	args := words{"name": {s.Name}, "interpreter": s.Interpreter, "digest": {s.Digest}, "size": {fmt.Sprint(s.Size)}}
	if r.size+len(s.Content) > MaxInline {
		r.uploads = append(r.uploads, Upload{Step: len(r.list.Steps), Path: f.Name(), Script: s.Content})
	} else {
		args["content"], r.size = []string{string(s.Content)}, r.size+len(s.Content)
	}
	return args, nil
}

// Remote is a manifest or a script that machines fetch from the overlord.
type Remote struct {
	callargs.Share
	Put *callargs.PutIn // Put has the arguments of a copy. It is nil for a script.
}

// Remotes returns what the steps need beside the list itself.
func (l *List) Remotes() (remotes []Remote) {
	for _, s := range l.Steps {
		var put callargs.PutIn
		var script callargs.ScriptIn
		switch {
		case s.Call == callargs.MethodPut && json.Unmarshal(s.With, &put) == nil && l.Files[put.Manifest] == nil:
			shares, _ := put.ListShares() // The method reports the error.
			for _, share := range shares {
				remotes = append(remotes, Remote{Share: share, Put: &put})
			}
		case s.Call == callargs.MethodScript && json.Unmarshal(s.With, &script) == nil && len(script.Content) == 0:
			remotes = append(remotes, Remote{Share: callargs.Share{Digest: script.Digest, Size: script.Size}})
		}
	}
	return remotes
}
