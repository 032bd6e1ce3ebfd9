//go:build system

package systemtest_test

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/blob"
	"dominion/call"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/smalldisk"
	rt "dominion/internal/trust/roster/rostertest"
	"dominion/internal/wire/session"
)

const (
	smallSize = 2000
	largeSize = 5 << 19 // It has three blocks in a copy with two passes.
)

// A fetchKind is one way in which a machine gets a file from the overlord. Schedules and module.install have none:
// their bytes are inside what was signed.
type fetchKind struct {
	name string
	// order adds the files to a delivery, and returns the call that makes the machine fetch them.
	order    func(d *delivery) (method, args string)
	mismatch string // mismatch is the machine's reason for refusing wrong bytes.
}

func listFetchKinds() []fetchKind {
	const (
		file     = "the received data does not match"
		manifest = "the received manifest does not match"
	)
	return []fetchKind{
		{"large file", func(d *delivery) (string, string) { return d.put(d.addFile(largeSize)) }, file},
		{"small file", func(d *delivery) (string, string) { return d.put(d.addFile(smallSize)) }, file},
		{"manifest", func(d *delivery) (string, string) {
			return d.aimAtManifest(d.put(d.addTree(2, smallSize)))
		}, manifest},
		{"pack", func(d *delivery) (string, string) { return d.put(d.addTree(blob.MinPack+1, smallSize)) }, file},
		{"large member", func(d *delivery) (string, string) { return d.put(d.addTree(1, largeSize)) }, file},
		{"file for a diff", func(d *delivery) (string, string) {
			method, args := d.put(d.addFile(smallSize))
			return method, `{"diff":true,` + args[1:]
		}, file},
		{"script", (*delivery).script, "the script does not match the digest"},
		{"script of a step", func(d *delivery) (string, string) { return asStep(d.script()) }, file},
		{"file of a step", func(d *delivery) (string, string) { return asStep(d.put(d.addFile(largeSize))) }, file},
		{"manifest of a step", func(d *delivery) (string, string) {
			return asStep(d.aimAtManifest(d.put(d.addFile(smallSize))))
		}, file},
		{"program", (*delivery).upgrade, "not the one that the order names"},
		{"manifest of a program", func(d *delivery) (string, string) { return d.aimAtManifest(d.upgrade()) }, manifest},
	}
}

// The ways in which the thief serves a file.
const (
	noLie      = "honest"
	lieWrong   = "wrong"   // He sends other bytes of the same length.
	lieShort   = "short"   // He sends half as many, and then has no more.
	lieLong    = "long"    // He sends twice as many.
	lieStalled = "stalled" // He sends half as many, and keeps the stream open.
	liePadded  = "padded"  // He sends the signed bytes, and then his own.
	lieFickle  = "fickle"  // He sends the signed bytes once, and after that only their first block.
)

// A delivery is one order with its files, and the thief who serves them.
type delivery struct {
	t      *testing.T
	lie    string
	folder string  // folder is the destination.
	ran    *ledger // Each file is a script that writes "signed" or "evil" there.

	files     map[blob.Digest][]byte
	aims      map[blob.Digest]bool // The thief lies about these files.
	manifest  blob.Digest
	isUpgrade bool
	want      map[string][]byte // want has the content of each path after an honest delivery.
	stalls    chan struct{}     // stalls gets a value when a stream has stalled.

	mu       sync.Mutex
	requests int      // It counts the requests for the aims.
	sent     int      // It counts the thief's own bytes that the machine has let him send.
	draft    *os.File // It is the destination's only file in the middle of a fickle delivery.
}

func newDelivery(t *testing.T, lie string) *delivery {
	return &delivery{
		t: t, lie: lie, folder: t.TempDir(), ran: &ledger{t, t.TempDir() + "/ran"}, stalls: make(chan struct{}, 1),
		files: map[blob.Digest][]byte{}, aims: map[blob.Digest]bool{}, want: map[string][]byte{},
	}
}

func (d *delivery) newContent(word string, size int) []byte {
	text := fmt.Sprintf("#!/bin/sh\necho %s >>%s\nexit 0\n#%d", word, d.ran.path, len(d.files))
	return append([]byte(text), bytes.Repeat([]byte(word[:1]), max(size-len(text), 0))...)[:size]
}

func (d *delivery) addEntry(path string, size int) blob.Entry {
	content := d.newContent("signed", size)
	digest := blob.Digest(sha256.Sum256(content))
	d.files[digest], d.aims[digest] = content, true
	return blob.Entry{Path: path, Type: blob.File, Mode: 0o644, Size: int64(size), Digest: &digest}
}

func (d *delivery) addFile(size int) *blob.Manifest {
	return &blob.Manifest{Entries: []blob.Entry{d.addEntry(".", size)}, Bytes: int64(size)}
}

func (d *delivery) addTree(files, size int) *blob.Manifest {
	m := &blob.Manifest{Entries: []blob.Entry{{Path: ".", Type: blob.Dir, Mode: 0o755}}, Bytes: int64(files * size)}
	for i := range files {
		m.Entries = append(m.Entries, d.addEntry(fmt.Sprint("f", i), size))
	}
	for _, pack := range m.Packs() {
		for _, f := range pack.Files {
			d.files[pack.Digest] = blob.AppendPacked(d.files[pack.Digest], d.files[f.Digest])
		}
		d.aims[pack.Digest] = true
	}
	return m
}

// addManifest returns the arguments that name the manifest.
func (d *delivery) addManifest(m *blob.Manifest) string {
	text := rt.Must(m.Append(nil))
	d.manifest = sha256.Sum256(text)
	d.files[d.manifest] = text
	return fmt.Sprintf(`"manifest":%q,"manifest_size":%d`, d.manifest, len(text))
}

func (d *delivery) aimAtManifest(method, args string) (string, string) {
	d.aims = map[blob.Digest]bool{d.manifest: true}
	return method, args
}

func (d *delivery) put(m *blob.Manifest) (method, args string) {
	path := d.folder
	if m.Entries[0].Type == blob.File {
		path += "/file"
	}
	for _, e := range m.Entries {
		if e.Type == blob.File {
			d.want[filepath.Join(path, e.Path)] = d.files[*e.Digest]
		}
	}
	return "copy.put", fmt.Sprintf(`{"path":%q,%s}`, path, d.addManifest(m))
}

func (d *delivery) script() (method, args string) {
	e := d.addEntry("", smallSize)
	return "command.script", fmt.Sprintf(`{"name":"s","interpreter":["sh"],"digest":%q,"size":%d}`, e.Digest, e.Size)
}

// upgrade has a program that fails its trial, so the agent stays.
func (d *delivery) upgrade() (method, args string) {
	m := d.addFile(largeSize)
	d.isUpgrade = true
	args = fmt.Sprintf(`{"programs":{%q:%q},%s}`, runtime.GOARCH, m.Entries[0].Digest, d.addManifest(m))
	return "agent.upgrade", args
}

func asStep(method, args string) (string, string) {
	return "agent.steps", fmt.Sprintf(`{"steps":[{"call":%q,"with":%s}]}`, method, args)
}

// chooseBytes returns the signed and the forged part of the answer to a request.
func (d *delivery) chooseBytes(digest blob.Digest, offset int64) (signed, forged []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	signed = d.files[digest][offset:]
	if !d.aims[digest] {
		return signed, nil
	}

	d.requests++
	switch size := len(signed); {
	case d.lie == noLie, d.lie == lieFickle && d.requests == 1:
		return signed, nil
	case d.lie == liePadded:
		return signed, d.newContent("evil", size)
	case d.lie == lieFickle:
		return signed[:1<<20], d.newContent("evil", size-1<<20)
	case offset > 0:
		return nil, nil
	case d.lie == lieWrong:
		return nil, d.newContent("evil", size)
	case d.lie == lieLong:
		return nil, d.newContent("evil", 2*size)
	default:
		return nil, d.newContent("evil", size/2)
	}
}

// serve answers a machine's request for a file. It ignores a machine that stops reading.
func (d *delivery) serve(s *session.Session, id uint64, c *fleetpb.Call) {
	var in session.BlobArgs
	json.Unmarshal(c.Args, &in)
	signed, forged := d.chooseBytes(rt.Must(blob.ParseDigest(in.Digest)), in.Offset)
	if signed == nil && forged == nil {
		s.Reply(id, &fleetpb.Result{Code: uint32(call.NotFound), Detail: "the thief has no more"})
		return
	}
	stream, err := s.Open(d.t.Context(), id, session.BlobStream)
	if err != nil {
		return
	}

	stream.Write(signed)
	d.mu.Lock() // The test reads the counts after the machine's answer, which may overtake the end of Write.
	if drafts, _ := filepath.Glob(d.folder + "/*"); d.lie == lieFickle && forged != nil && len(drafts) == 1 {
		d.draft, _ = os.Open(drafts[0]) // A stream's window is smaller than a block, so the machine has begun the pass.
	}
	n, _ := stream.Write(forged)
	d.sent += n
	d.mu.Unlock()

	if d.lie == lieStalled && forged != nil {
		d.stalls <- struct{}{}
		return
	}
	stream.Close()
	s.Reply(id, &fleetpb.Result{})
}

// A victim is the agent db1 on one kind of machine.
type victim struct {
	*theft
	disks
	temp, programs, trial string // The agent writes scripts and programs to these folders.
}

// findTrialFolder returns the folder beside the agent's program, which each upgrade creates and removes.
func (v victim) findTrialFolder(t *testing.T) string {
	listWritten := watchFolders(t, v.programs)
	d := newDelivery(t, lieWrong)
	v.send(d, d.upgrade)
	written := listWritten()
	if len(written) != 1 {
		t.Fatalf("an upgrade creates %q; want one folder", written)
	}
	return written[0]
}

// send gives db1 an order that alice has signed, and returns its answer.
func (v victim) send(d *delivery, describe func() (method, args string)) verdict {
	method, args := describe()
	order := v.call(v.hers, method, args)
	order.Evidence = rt.Must(proto.Marshal(rt.Vouch(rt.State(v.version, order), "alice").Signed))
	v.server.serveBlobs(d.serve)

	peer, id, answer := v.server.peer("db1"), v.server.id(), make(asked, 1)
	noError(d.t, peer.Start(id, answer, rt.Must(proto.Marshal(order))))
	if d.lie == lieStalled {
		select {
		case <-d.stalls:
		case early := <-answer:
			d.t.Fatalf("db1 answers before it has the bytes: %v", early)
		}
		noError(d.t, peer.Cancel(id, "the thief gives up"))
	}
	return answer.wait(d.t)
}

// deliver checks what the machine makes of one kind of file and one lie.
func (v victim) deliver(t *testing.T, kind fetchKind, lie string) {
	d := newDelivery(t, lie)
	noError(t, os.MkdirAll(v.trial, 0o700))
	defer os.Remove(v.trial)
	listWritten := watchFolders(t, d.folder, v.temp, v.programs, v.trial)
	got := v.send(d, func() (string, string) { return kind.order(d) })

	d.mu.Lock()
	defer d.mu.Unlock()
	isLarge := kind.name == "large file" || kind.name == "large member" || kind.name == "program"
	passes := 1
	if isLarge && !v.hasRoom && (!v.hasUnnamed || kind.name == "program") {
		passes = 2
	}
	switch written := listWritten(); {
	case lie == noLie, lie == liePadded, lie == lieFickle && passes == 1:
		d.wantSigned(got, written)
		if isLarge && d.requests != passes {
			t.Errorf("db1 has fetched the file %d times; want %d", d.requests, passes)
		}
	case lie == lieFickle:
		d.wantRefusal(got, kind.mismatch)
		d.wantOnlySignedBlocks()
	default:
		reasons := map[string]string{lieShort: "the thief has no more", lieStalled: "withdrawn by the operator"}
		d.wantRefusal(got, cmp.Or(reasons[lie], kind.mismatch))
		if len(written) > 0 {
			t.Errorf("the watcher has seen %q", written)
		}
	}
}

func (d *delivery) wantSigned(got verdict, written []string) {
	if got.code != call.OK && !d.isUpgrade {
		d.t.Errorf("db1 answers %v", got)
	}
	if len(written) == 0 {
		d.t.Error("the watcher has not seen the signed file")
	}
	for path, content := range d.want {
		if !bytes.Equal(readFile(d.t, path), content) {
			d.t.Errorf("%s has other bytes than the signed ones", path)
		}
	}
	if ran := slices.Compact(d.ran.lines()); len(d.want) == 0 && !slices.Equal(ran, []string{"signed"}) {
		d.t.Errorf("db1 has run %q and answers %v; want the signed file", ran, got)
	}
}

func (d *delivery) wantRefusal(got verdict, reason string) {
	if got.code == call.OK || !strings.Contains(got.detail, reason) {
		d.t.Errorf("db1 answers %v; want %q", got, reason)
	}
	if d.sent == 0 {
		d.t.Error("db1 has not fetched the thief's bytes")
	}
	if left, _ := os.ReadDir(d.folder); len(left) > 0 || len(d.ran.lines()) > 0 {
		d.t.Errorf("db1 has left %v, and has run %q", left, d.ran.lines())
	}
}

// wantOnlySignedBlocks reads the draft of the second pass, which the machine has removed.
func (d *delivery) wantOnlySignedBlocks() {
	if d.draft == nil {
		d.t.Fatal("the second pass has had no draft")
	}
	defer d.draft.Close()
	got, signed := readFile(d.t, fmt.Sprint("/proc/self/fd/", d.draft.Fd())), slices.Collect(maps.Values(d.want))[0]
	if !bytes.Equal(got, signed[:1<<20]) {
		d.t.Errorf("the draft has had %d bytes; want only the first signed block", len(got))
	}
}

// The thief has replaced the overlord's program, and serves other bytes for an honest order.
func TestFleetThiefsBytesGetNoNameAtTheDestination(t *testing.T) {
	t.Parallel()
	x := newTheft(t, openLine)
	x.agents["db1"].stop()
	program, temp := x.executable("bin/dominion", readFile(t, x.binary)), t.TempDir()
	kinds, lies := listFetchKinds(), []string{noLie, lieWrong, lieShort, lieLong, lieStalled, liePadded}
	machines := []disks{{true, true}, {false, false}, {true, false}, {false, true}}
	for m, machine := range machines {
		t.Run(machine.String(), func(t *testing.T) {
			state := t.TempDir()
			if !machine.hasRoom {
				state = smalldisk.New(t, "100m")
			}
			x.shell("cp -a db1/. " + state)
			s := *x.site
			s.t, s.binary, s.env = t, program, []string{"TMPDIR=" + temp}
			if !machine.hasUnnamed {
				s.refuseUnnamedFiles()
			}
			agent := s.minion("db1", "--config", "db1.yaml", "--state", state)
			defer x.server.awaitGone("db1")
			defer agent.stop()

			v := victim{theft: x, disks: machine, temp: temp, programs: filepath.Dir(program)}
			v.trial = v.findTrialFolder(t)
			for k, kind := range kinds {
				for l, lie := range lies {
					// The disks decide the way of a large file, so all of its cells run.
					if k == 0 || night.Samples(k, len(kinds), l*len(machines)+m, len(lies)*len(machines)) {
						t.Run(kind.name+" "+lie, func(t *testing.T) { v.deliver(t, kind, lie) })
					}
				}
			}
			t.Run("large file fickle", func(t *testing.T) { v.deliver(t, kinds[0], lieFickle) })
		})
	}
}
