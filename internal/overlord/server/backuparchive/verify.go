package backuparchive

import (
	"archive/tar"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"filippo.io/age"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/store/snapshot"
	"dominion/internal/trust/pki"
)

// Summary says what an archive holds.
type Summary struct {
	File      string `json:"file"`
	Encrypted bool   `json:"encrypted"`
	Manifest
	Records  int64 `json:"records"` // They are the verified records of the audit log.
	Machines int64 `json:"machines"`
	Jobs     int64 `json:"jobs"`
}

func (s *Summary) count(c snapshot.Contents) {
	s.Records, s.Machines, s.Jobs = c.Log.Size, c.Machines, c.Jobs
}

// Archive names an archive, and what is needed to read it.
type Archive struct {
	File       string
	Input      io.Reader         // Input has the archive if it is set. File then only names it in messages.
	Identities []age.Identity    // An encrypted archive needs one that fits.
	Progress   snapshot.Progress // Required.
}

// unpacked is a sound archive in a scratch folder.
type unpacked struct {
	Summary
	dir     string
	headers []*tar.Header
	config  settings.Config
	logID   string
}

// Verify unpacks an archive into a new folder in scratch, makes every check that a restore makes, and removes the
// folder.
func Verify(ctx context.Context, a Archive, scratch string) (*Summary, error) {
	dir, err := os.MkdirTemp(scratch, "dominion-verify-")
	if err != nil {
		return nil, err
	}
	defer removeScratch(dir)
	u, err := a.unpack(ctx, func(r *archiveReader) (string, error) {
		if err := checkRoom(scratch, r.room()); err != nil {
			return "", fmt.Errorf("%w; set TMPDIR to another directory", err)
		}
		return dir, nil
	})
	if err != nil {
		return nil, err
	}
	return &u.Summary, nil
}

// unpack unpacks and checks the archive. folder gets the manifest, and returns an empty private folder.
func (a Archive) unpack(ctx context.Context, folder func(*archiveReader) (string, error)) (*unpacked, error) {
	if a.Input == nil {
		f, err := os.Open(a.File)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		a.Input = f
	}
	r, err := openArchive(a.Input, a.Identities)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", a.File, err)
	}
	u := &unpacked{Summary: Summary{File: a.File, Encrypted: r.encrypted, Manifest: r.Manifest}}
	if u.dir, err = folder(r); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(u.dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	if u.headers, err = r.unpack(ctx, root, a.Progress); err == nil {
		err = u.checkContent(ctx, a.Progress)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", a.File, err)
	}
	return u, nil
}

// checkContent checks that manifest, configuration, keys and store belong together.
func (u *unpacked) checkContent(ctx context.Context, progress snapshot.Progress) error {
	dir, err := pki.OpenDir(filepath.Join(u.dir, belowState))
	if err != nil {
		return err
	}
	defer dir.Close()
	k, err := readKeys(dir)
	if err != nil {
		return damaged("its keys are incomplete or do not match each other: %v", err)
	}
	if k.Identity != u.Identity {
		return damaged("its manifest and its keys belong to different overlords")
	}
	if u.Config != "" {
		if u.config, err = settings.LoadConfig(filepath.Join(u.dir, entryConfig)); err != nil {
			return fmt.Errorf("this version cannot read the configuration in the backup, which was created by "+
				"version %.50s: %w", u.Version,
				err)
		}
	}
	checkpoint, err := storage.ReadCheckpoint(dir)
	if err != nil {
		return err
	}
	c, err := k.inspectStore(ctx, filepath.Join(u.dir, entryStore), checkpoint, progress)
	switch {
	case err != nil:
		return err
	case c.Log.Problem != nil && u.AuditProblem == "":
		return damaged("its audit log fails verification with its keys: %s", c.Log.Problem.What)
	case !c.Restored:
		return damaged("its store is not marked as a backup")
	}
	u.count(c)
	u.logID = c.LogID
	return nil
}
