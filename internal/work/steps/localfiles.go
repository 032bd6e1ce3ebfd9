package steps

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"

	"dominion/blob"
	"dominion/internal/text/input"
	"dominion/internal/work/callargs"
)

// MaxInline limits the bytes of scripts and copies that travel inside the list.
const MaxInline = 128 << 10

// Upload is a file that machines fetch from the overlord.
type Upload struct {
	Step   int
	Path   string
	Script []byte // It is nil for a copy, whose step needs SetManifest after the upload.
}

// SetManifest completes the step of a copy.
func (l *List) SetManifest(step int, manifest blob.Digest, size int64) {
	args := membersOf(l.Steps[step].With)
	args["manifest"], args["manifest_size"] = encode(manifest), encode(size)
	l.Steps[step].With = encode(args)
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
		r.uploads = append(r.uploads, Upload{len(r.list.Steps), f.Name(), s.Content})
	} else {
		args["content"], r.size = []string{string(s.Content)}, r.size+len(s.Content)
	}
	return args, nil
}

func (r *fileReader) addCopy(from, to string) (words, error) {
	if from = r.locate(from); !path.IsAbs(to) {
		return nil, fmt.Errorf("to: %.80q must begin with a slash", to)
	} else if strings.HasSuffix(to, "/") {
		to = path.Join(to, filepath.Base(from))
	}
	from, err := filepath.EvalSymlinks(from)
	if err != nil {
		return nil, err
	}
	t := smallTree{top: from, room: MaxInline - r.size, files: make(map[string][]byte)}
	if err = filepath.WalkDir(from, t.add); errors.Is(err, errNotSmall) {
		r.uploads = append(r.uploads, Upload{Step: len(r.list.Steps), Path: from})
		return words{"path": {to}, "manifest": {blob.Digest{}.String()}, "manifest_size": {"1"}}, nil
	}
	manifest, invalid := t.manifest.Append(nil)
	if err = cmp.Or(err, invalid); err != nil {
		return nil, err
	}
	digest := t.keep(manifest)
	maps.Copy(t.files, r.list.Files)
	r.list.Files, r.size = t.files, MaxInline-t.room
	return words{
		"path": {to}, "manifest": {digest.String()}, "manifest_size": {strconv.Itoa(len(manifest))}, "checksum": {"true"},
	}, nil
}

// smallTree reads a file or directory into memory.
type smallTree struct {
	top      string
	room     int
	manifest blob.Manifest
	files    map[string][]byte
}

var errNotSmall = errors.New("it does not fit into the list")

func (t *smallTree) keep(content []byte) blob.Digest {
	digest := blob.Digest(sha256.Sum256(content))
	t.files[digest.String()] = content
	return digest
}

func (t *smallTree) add(name string, d fs.DirEntry, err error) error {
	const entrySize = 256 // An entry needs about so many bytes beside its path and content.
	if err != nil {
		return err
	}
	info, err := d.Info()
	if err != nil {
		return err
	}
	below, _ := filepath.Rel(t.top, name) // The walk has joined the two.
	e := blob.Entry{Path: below, Type: blob.Dir, Mode: uint32(info.Mode().Perm()), Mtime: info.ModTime().UnixNano()}
	if info.Mode()&fs.ModeSticky != 0 {
		e.Mode |= 0o1000
	}
	switch t.room -= entrySize + len(below); {
	case t.room < 0, !d.IsDir() && info.Size() > int64(t.room):
		return errNotSmall
	case d.Type().IsRegular():
		var content []byte
		content, err = os.ReadFile(name)
		e.Type, e.Size, e.Digest = blob.File, int64(len(content)), new(t.keep(content))
		t.room, t.manifest.Bytes = t.room-len(content), t.manifest.Bytes+e.Size
	case d.Type() == fs.ModeSymlink:
		e = blob.Entry{Path: below, Type: blob.Link}
		e.Target, err = os.Readlink(name)
	case !d.IsDir():
		err = fmt.Errorf("%s is neither a file, a directory nor a link", name)
	}
	t.manifest.Entries = append(t.manifest.Entries, e)
	return err
}

// Remote is a manifest or a script that machines fetch from the overlord.
type Remote struct {
	Digest string
	Size   int64
	Put    *callargs.PutIn // Put has the arguments of a copy. It is nil for a script.
}

// Remotes returns what the steps need beside the list itself.
func (l *List) Remotes() (remotes []Remote) {
	for _, s := range l.Steps {
		var put callargs.PutIn
		var script callargs.ScriptIn
		switch {
		case s.Call == callargs.MethodPut && json.Unmarshal(s.With, &put) == nil && l.Files[put.Manifest] == nil:
			remotes = append(remotes, Remote{put.Manifest, put.ManifestSize, &put})
		case s.Call == callargs.MethodScript && json.Unmarshal(s.With, &script) == nil && len(script.Content) == 0:
			remotes = append(remotes, Remote{script.Digest, script.Size, nil})
		}
	}
	return remotes
}
