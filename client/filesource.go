package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"

	"dominion/blob"
)

// maxReads limits how often Send reads a file that keeps changing.
const maxReads = 3

// sourceError is an error of one local file, not of the overlord.
type sourceError struct{ error }

// Unwrap returns the cause.
func (e *sourceError) Unwrap() error { return e.error }

// unreadable reports a file that is left out, or returns err if Send has to end.
func (s *sender) unreadable(path string, err error) error {
	if s.opt.Unreadable == nil || len(s.paths) == 0 || path == s.paths[0] {
		return err
	}
	s.opt.Unreadable(err)
	s.out.tree.hasGaps = true
	return nil
}

// files sends the files of the manifest, except the last batch, and removes the unreadable ones from it.
func (s *sender) files(ctx context.Context) error {
	read, all := 0, countFiles(&s.m)
	var ahead [filesAhead]*wholeFile
	for i, path := range s.paths {
		if i%filesAhead == 0 && len(s.paths) > blob.MinPack {
			ahead = s.readAhead(ctx, i)
		}
		e := &s.m.Entries[i]
		if e.Type != blob.File {
			continue
		}
		done, err := s.done, blob.ErrChanged
		if whole := ahead[i%filesAhead]; whole != nil {
			s.addWhole(whole, e)
			err = nil
		}
		for try := 0; try < maxReads && errors.Is(err, blob.ErrChanged); try++ {
			s.done = done
			err = s.file(ctx, path, e)
		}
		if read++; s.opt.FileProgress != nil {
			s.opt.FileProgress(read, all)
		}
		if err == nil && s.packer.Full() {
			s.closePack()
		}
		if err == nil && s.batch.isFull() {
			err = s.sendBatch(ctx)
		}
		if err == nil {
			continue
		}
		err = fmt.Errorf("send %s: %w", path, err)
		if _, local := errors.AsType[*sourceError](err); !local || ctx.Err() != nil || s.unreadable(path, err) != nil {
			return err
		}
		s.done, s.all = done, s.all-e.Size
	}
	s.m.Entries = slices.DeleteFunc(s.m.Entries, func(e blob.Entry) bool { return e.Type == blob.File && e.Digest == nil })
	s.closePack()
	return nil
}

func countFiles(m *blob.Manifest) (n int) {
	for i := range m.Entries {
		if m.Entries[i].Type == blob.File {
			n++
		}
	}
	return n
}

// localFile is a regular file that is open for sending.
type localFile struct {
	*blob.Content
	io.Closer
	mtime int64
}

func openLocalFile(path string) (out localFile, err error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return out, &sourceError{err}
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = blob.ErrChanged
	}
	if err == nil {
		out.Content, err = blob.ContentOf(f, info)
	}
	if err != nil {
		f.Close()
		return out, &sourceError{err}
	}
	out.Closer, out.mtime = f, info.ModTime().UnixNano()
	return out, nil
}

// file sends the bytes that a file has now or adds them to the batch, and notes their size, time and digest.
func (s *sender) file(ctx context.Context, path string, e *blob.Entry) error {
	content, err := openLocalFile(path)
	if err != nil {
		return err
	}
	defer content.Close()
	if content.Size() <= s.largestBatched() {
		whole, err := content.readWhole(ctx)
		if err == nil {
			s.addWhole(whole, e)
		}
		return err
	}
	s.all += content.Size() - e.Size
	e.Size, e.Mtime = content.Size(), content.mtime
	e.Digest, err = s.sendLarge(ctx, path, content.Content)
	return err
}
