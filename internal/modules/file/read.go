package file

import (
	"context"
	"crypto/md5"  //nolint:gosec // asked for by those who compare with old lists
	"crypto/sha1" //nolint:gosec // likewise
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"fmt"
	"hash"
	"io"
	"unicode/utf8"

	"dominion/blob"
	"dominion/internal/sys/place"
	"dominion/module"
)

type checksumIn struct {
	Path      string `json:"path" doc:"absolute path of the file" required:"true" max:"4095"`
	Algorithm string `json:"algorithm" doc:"the hash function; sha1 and md5 are not secure against deliberate tampering" default:"sha256" enum:"sha256,sha512,sha1,md5"`
}

// Checksum is the answer of checksum.
type Checksum struct {
	Digest string `json:"digest" doc:"the digest, in hexadecimal"`
	Size   int64  `json:"size" doc:"bytes read"`
}

var algorithms = map[string]func() hash.Hash{"sha256": sha256.New, "sha512": sha512.New, "sha1": sha1.New, "md5": md5.New}

func checksum(ctx context.Context, _ *module.Env, in checksumIn) (Checksum, error) {
	f, _, err := place.OpenShown(ctx, in.Path)
	if err != nil {
		return Checksum{}, err
	}
	defer f.Close()
	h := algorithms[in.Algorithm]()
	r := place.Reading(ctx, f)
	defer r.Stop()
	n, err := io.Copy(h, r)
	if err != nil {
		return Checksum{}, fmt.Errorf("read %s: %w", f.Name(), err)
	}
	return Checksum{Digest: hex.EncodeToString(h.Sum(nil)), Size: n}, nil
}

type readIn struct {
	Path   string `json:"path" doc:"absolute path of the file" required:"true" max:"4095"`
	Offset int64  `json:"offset" doc:"first byte to read; a negative value counts from the end" unit:"bytes"`
	Limit  int    `json:"limit" doc:"maximum number of bytes to read; fewer are returned if the result would be too large" default:"262144" min:"1" max:"524288" unit:"bytes"`
}

// Content is the answer of read.
type Content struct {
	Content module.Bytes `json:"content" doc:"the bytes read"`
	Offset  int64        `json:"offset" doc:"offset of the content"`
	Next    int64        `json:"next" doc:"offset for the next read"`
	Size    int64        `json:"size" doc:"size of the file. For files in /proc and /sys, it is correct only if the read reached the end of the file, or offset was negative"`
	End     bool         `json:"end" doc:"the end of the file was reached"`
}

func read(ctx context.Context, _ *module.Env, in readIn) (Content, error) {
	f, info, err := place.OpenShown(ctx, in.Path)
	if err != nil {
		return Content{}, err
	}
	defer f.Close()
	out := Content{Offset: in.Offset, Size: info.Size()}
	reading := place.Reading(ctx, f)
	defer reading.Stop()
	var r io.Reader = reading
	if in.Offset < 0 {
		all, err := blob.ContentOf(f, info)
		if err != nil {
			return Content{}, err
		}
		out.Size, out.Offset = all.Size(), max(0, all.Size()+in.Offset)
		r = io.NewSectionReader(all, out.Offset, out.Size-out.Offset)
	} else if in.Offset > 0 {
		if _, err := f.Seek(out.Offset, io.SeekStart); err != nil {
			return Content{}, fmt.Errorf("read %s: %w", f.Name(), err)
		}
	}
	// One extra byte shows whether anything follows.
	b, err := io.ReadAll(io.LimitReader(r, int64(in.Limit)+1))
	if err != nil {
		return Content{}, fmt.Errorf("read %s: %w", f.Name(), err)
	}
	out.Content = fit(b, in.Limit)
	out.End = len(out.Content) == len(b)
	out.Next = out.Offset + int64(len(out.Content))
	if out.End && (len(b) > 0 || out.Offset == 0) {
		out.Size = out.Next
	}
	return out, nil
}

// fit returns the longest prefix of b that has at most limit bytes and fits into an answer. It does not
// split a UTF-8 character unless the prefix would otherwise be empty.
func fit(b []byte, limit int) []byte {
	all := module.Limit{Max: maxAnswer}
	_, _ = all.Write(b[:min(limit, len(b))])
	kept := all.Bytes()
	if len(kept) == len(b) {
		return kept
	}
	for n := 1; n < utf8.UTFMax && n < len(kept); n++ {
		if c := kept[len(kept)-n]; utf8.RuneStart(c) {
			if !utf8.FullRune(kept[len(kept)-n:]) {
				return kept[:len(kept)-n]
			}
			break
		}
	}
	return kept
}
