package backuparchive

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"

	"filippo.io/age"
	"github.com/klauspost/compress/gzip"

	"dominion/internal/store/snapshot"
)

// An entry is a file, folder or link on its way into an archive.
type entry struct {
	tar.Header
	path    string // A file's content is read from here, unless content is set.
	content []byte
}

func fileEntry(name string, content []byte, m *Manifest) entry {
	h := tar.Header{Name: name, Typeflag: tar.TypeReg, Mode: 0o600, Size: int64(len(content)), ModTime: m.Time}
	return entry{Header: h, content: content}
}

// writeArchive completes the manifest with the sizes of the entries, and writes both to w. With recipients it encrypts.
func writeArchive(ctx context.Context, w io.Writer, m *Manifest, entries []entry, to []age.Recipient,
	progress snapshot.Progress,
) error {
	m.Entries, m.Bytes = len(entries), 0
	for _, e := range entries {
		m.Bytes += e.Size
	}
	manifest, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	if len(manifest) > maxManifest || len(entries) > maxEntries {
		return fmt.Errorf("too many files for one archive: %d included and %d skipped", len(entries), len(m.LeftOut))
	}
	if err := checkRestorable(m, entries); err != nil {
		return fmt.Errorf("the backup would not be restorable: %w", err)
	}
	buffer := bufio.NewWriterSize(w, 64<<10)
	var sealed io.WriteCloser = nopCloser{buffer}
	if len(to) > 0 {
		if sealed, err = age.Encrypt(buffer, to...); err != nil {
			return fmt.Errorf("encrypt: %w", err)
		}
	}
	packed := gzip.NewWriter(sealed)
	a := archiveWriter{tar: tar.NewWriter(packed), digest: sha256.New()}
	a.meter = meter{total: m.Bytes + int64(len(manifest)), what: "bytes packed", progress: progress}
	for _, e := range append([]entry{fileEntry(entryManifest, manifest, m)}, entries...) {
		if err := a.add(ctx, e); err != nil {
			return err
		}
	}
	if a.meter.done > m.Bytes+maxGrowth+int64(len(manifest)) {
		return errors.New("files grew while they were read; try again")
	}
	if err := a.add(ctx, fileEntry(entryDigest, hex.AppendEncode(nil, a.digest.Sum(nil)), m)); err != nil {
		return err
	}
	for _, finish := range []func() error{a.tar.Close, packed.Close, sealed.Close, buffer.Flush} {
		if err := finish(); err != nil {
			return err
		}
	}
	return nil
}

// checkRestorable makes the reader's checks now, while there is still an overlord to back up in another way.
func checkRestorable(m *Manifest, entries []entry) error {
	r := archiveReader{Manifest: *m, seen: make(map[string]byte)}
	for _, e := range entries {
		if err := r.checkEntry(&e.Header); err != nil {
			return err
		}
	}
	return m.check()
}

type nopCloser struct{ io.Writer }

func (nopCloser) Close() error { return nil }

type archiveWriter struct {
	tar    *tar.Writer
	digest hash.Hash
	meter  meter
}

func (a *archiveWriter) add(ctx context.Context, e entry) error {
	var content io.Reader = bytes.NewReader(e.content)
	if e.path != "" {
		f, err := os.Open(e.path)
		if err != nil {
			return err
		}
		defer f.Close()
		info, err := f.Stat() // the file may have been replaced since it was listed
		if err != nil {
			return err
		}
		content, e.Size = f, info.Size()
	}
	hashHeader(a.digest, &e.Header)
	if err := a.tar.WriteHeader(&e.Header); err != nil {
		return err
	}
	err := a.meter.copy(ctx, io.MultiWriter(a.tar, a.digest), content, e.Size)
	if errors.Is(err, io.EOF) {
		return fmt.Errorf("%s shrank while it was read; try again", e.path)
	}
	return err
}

// A meter copies bytes, and reports how far it is.
type meter struct {
	done, total int64
	what        string
	progress    snapshot.Progress
}

// copy copies n bytes unless ctx ends. The error is io.EOF if there are fewer.
func (m *meter) copy(ctx context.Context, w io.Writer, r io.Reader, n int64) error {
	for n > 0 && ctx.Err() == nil {
		step, err := io.CopyN(w, r, min(n, 1<<20))
		if err != nil {
			return err
		}
		n, m.done = n-step, m.done+step
		m.progress(min(m.done, m.total), m.total, m.what)
	}
	return context.Cause(ctx)
}
