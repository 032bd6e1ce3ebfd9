package backuparchive

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"filippo.io/age"

	"dominion/internal/store/snapshot"
)

// magicGzip has the first bytes of an archive.
const magicGzip = "\x1f\x8b"

// maxOverhead is the room in a tar file for the headers and the padding of one entry, and for the file's end.
const maxOverhead = 16 << 10

// archiveReader reads an archive that nobody has vouched for.
type archiveReader struct {
	Manifest
	encrypted bool

	stream *io.LimitedReader // The manifest sets its limit, so that a small file cannot unpack without end.
	tar    *tar.Reader
	digest hash.Hash
	seen   map[string]byte // It has the type of each entry so far, and of the folders above them.
	meter  meter
}

// openArchive reads an archive up to the end of its manifest.
func openArchive(r io.Reader, identities []age.Identity) (*archiveReader, error) {
	r, isEncrypted, err := decryptArchive(r, identities)
	if err != nil {
		return nil, err
	}
	a := &archiveReader{encrypted: isEncrypted, digest: sha256.New(), seen: make(map[string]byte)}
	unpacked, err := gzip.NewReader(r)
	if err != nil {
		return nil, readError(err)
	}
	a.stream = &io.LimitedReader{R: unpacked, N: maxManifest + maxOverhead}
	a.tar = tar.NewReader(a.stream)
	return a, a.readManifest()
}

// readError turns an error of the decoders into ErrArchive. Errors of the disk and of the context stay as they are.
func readError(err error) error {
	_, disk := errors.AsType[*fs.PathError](err)
	switch {
	case disk, errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return damaged("it is truncated")
	}
	return damaged("it is damaged (%v)", err)
}

func (a *archiveReader) readManifest() error {
	h, err := a.tar.Next()
	if err != nil {
		return readError(err)
	}
	if h.Name != entryManifest || h.Size > maxManifest {
		return damaged("it has no manifest, so it was not created by dominion backup")
	}
	text, err := io.ReadAll(a.tar)
	if err != nil {
		return readError(err)
	}
	hashHeader(a.digest, h)
	a.digest.Write(text)
	err = json.Unmarshal(text, &a.Manifest) // it goes on after a field of another type
	if a.Format > format {
		return fmt.Errorf("dominion %.50s created this backup in format %d, but this version supports only format "+
			"%d; install a newer version",
			a.Version, a.Format, format)
	}
	if err != nil {
		return readError(err)
	}
	if err := a.check(); err != nil {
		return err
	}
	a.stream.N = a.Bytes + maxGrowth + int64(a.Entries+2)*maxOverhead
	return nil
}

// room returns the bytes that the entries may take on a disk.
func (a *archiveReader) room() int64 { return a.Bytes + maxGrowth + int64(a.Entries)*4096 }

// unpack writes the entries to an empty folder, and returns their headers once the whole archive has proved sound.
// It creates no links, and gives no file its mode: these are in the headers.
func (a *archiveReader) unpack(ctx context.Context, to *os.Root, progress snapshot.Progress) ([]*tar.Header, error) {
	a.meter = meter{total: a.Bytes, what: "bytes unpacked", progress: progress}
	var headers []*tar.Header
	for range a.Entries {
		h, err := a.tar.Next()
		if err != nil {
			return nil, readError(err)
		}
		if err := a.checkEntry(h); err != nil {
			return nil, err
		}
		hashHeader(a.digest, h)
		if h.Typeflag == tar.TypeReg {
			if err := a.unpackFile(ctx, to, h); err != nil {
				return nil, err
			}
		}
		headers = append(headers, &tar.Header{
			Name: strings.Clone(h.Name), Typeflag: h.Typeflag, Mode: h.Mode, ModTime: h.ModTime,
			Linkname: strings.Clone(h.Linkname),
		})
	}
	return headers, a.readEnd()
}

// checkEntry refuses an entry that dominion backup would not have written.
func (a *archiveReader) checkEntry(h *tar.Header) error {
	inState, isState := strings.CutPrefix(h.Name, belowState)
	outside, isOutside := strings.CutPrefix(h.Name, belowFiles)
	mayLink := strings.HasPrefix(inState, provisionDir+"/") || isOutside && !slices.Contains(a.Paths, "/"+outside)
	refuse := func(why string) error { return damaged("its entry %.200q %s", h.Name, why) }
	switch {
	case !isPlainName(h.Name),
		h.Name != entryConfig && (!isState || !mayHoldState(inState)) && (!isOutside || !a.covers("/"+outside)):
		return refuse("is outside the directories that a backup may contain")
	case h.Typeflag == tar.TypeSymlink && (!mayLink || h.Linkname == "" || len(h.Linkname) > maxName):
		return refuse("is a symbolic link that is not allowed there")
	case h.Typeflag != tar.TypeReg && h.Typeflag != tar.TypeDir && h.Typeflag != tar.TypeSymlink, h.Mode&^0o777 != 0:
		return refuse("has an unsupported file type or mode")
	case h.Size > a.Bytes+maxGrowth-a.meter.done:
		return refuse("is larger than the manifest says")
	case a.seen[h.Name] != 0:
		return refuse("appears twice")
	}
	for key := range h.PAXRecords {
		if strings.HasPrefix(key, "GNU.sparse.") { // its holes would unpack from nothing
			return refuse("has an unsupported file type or mode")
		}
	}
	a.seen[strings.Clone(h.Name)] = h.Typeflag
	for dir := path.Dir(h.Name); dir != "." && a.seen[dir] != tar.TypeDir; dir = path.Dir(dir) {
		if a.seen[dir] != 0 {
			return refuse("has a symbolic link or a file as its parent directory")
		}
		if a.seen[strings.Clone(dir)] = tar.TypeDir; len(a.seen) > a.Entries+1000 {
			return refuse("needs more directories than the manifest declares")
		}
	}
	return nil
}

func (a *archiveReader) unpackFile(ctx context.Context, to *os.Root, h *tar.Header) error {
	if err := to.MkdirAll(path.Dir(h.Name), 0o700); err != nil {
		return err
	}
	f, err := to.OpenFile(h.Name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := a.meter.copy(ctx, io.MultiWriter(f, a.digest), a.tar, h.Size); err != nil {
		return readError(err)
	}
	return f.Close()
}

// readEnd compares the digest, and reads on to the end, where gzip and age make their own checks.
func (a *archiveReader) readEnd() error {
	h, err := a.tar.Next()
	if err != nil {
		return readError(err)
	}
	digest, err := io.ReadAll(io.LimitReader(a.tar, 100))
	if err != nil {
		return readError(err)
	}
	if h.Name != entryDigest || string(digest) != hex.EncodeToString(a.digest.Sum(nil)) {
		return damaged("its content does not match its digest")
	}
	a.stream.N = maxOverhead
	rest, err := io.ReadAll(a.stream)
	if err != nil {
		return readError(err)
	}
	if a.stream.N == 0 || len(bytes.Trim(rest, "\x00")) > 0 {
		return damaged("it has extra data after its digest")
	}
	return nil
}
