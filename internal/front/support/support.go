// Package support collects a support bundle: what the overlord and this host can tell about a problem.
//
// Nothing is copied. A field gets into the bundle only if a list in this package names it. Free text, such as an error,
// can quote anything, so only the known phrases in it are kept.
package support

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dominion/client"
)

// Sources says where to collect.
type Sources struct {
	Version string                                      // Version is that of this program.
	Dial    func(context.Context) (*client.Conn, error) // Dial is required.
	State   string                                      // State is a daemon's directory; empty means the usual ones.
	Root    string                                      // Root goes before the usual paths. Tests set it.
	Include []string                                    // Include names further logs and .yaml configurations.
	Wait    time.Duration                               // Wait limits the whole collection.
}

// File is one file of a bundle.
type File struct {
	Name    string
	Content []byte
	Err     error // Err says why the file was not collected. Its text may have secrets.
}

// source makes one file.
type source struct {
	name string
	read func(context.Context) ([]byte, error)
}

// Collect reads all sources at the same time. It returns after s.Wait at the latest, and abandons a source that hangs,
// as on a broken disk.
func Collect(ctx context.Context, s Sources) []File {
	ctx, stop := context.WithTimeoutCause(ctx, s.Wait, fmt.Errorf("no answer within %s", s.Wait))
	defer stop()

	sources := slices.Concat(listOverlordSources(s.Dial), listHostSources(s), listIncluded(s.Include))
	results := make([]chan File, len(sources))
	for i, src := range sources {
		results[i] = make(chan File, 1) // An abandoned source must not block.
		go func() {
			content, err := src.read(ctx)
			results[i] <- File{src.name, content, err}
		}()
	}

	files := make([]File, len(sources))
	for i, result := range results {
		select {
		case files[i] = <-result:
		case <-ctx.Done():
			files[i] = File{Name: sources[i].name, Err: context.Cause(ctx)}
			if len(result) > 0 {
				files[i] = <-result
			}
		}
	}
	return files
}

func listIncluded(paths []string) (sources []source) {
	for i, path := range paths {
		name := fmt.Sprintf("included-%d-%s", i+1, filepath.Base(path))
		read := func(context.Context) ([]byte, error) { return readLogFile(path) }
		if ext := filepath.Ext(path); ext == ".yaml" || ext == ".yml" {
			read = func(context.Context) ([]byte, error) { return readConfig(path) }
		}
		sources = append(sources, source{name, read})
	}
	return sources
}

const preface = `This is a support bundle of Dominion. It contains only fields that cannot hold a secret.
In free text, such as errors, only known phrases are kept; the rest is replaced by "...".
`

// WriteArchive writes the collected files as a tar.gz archive, with a README.txt that names the missing ones.
func WriteArchive(w io.Writer, files []File) error {
	var readme strings.Builder
	readme.WriteString(preface)
	for _, f := range files {
		if f.Err != nil {
			fmt.Fprintf(&readme, "\nnot collected: %s: %s", f.Name, keepPhrases(f.Err.Error()))
		}
	}

	zipped := gzip.NewWriter(w)
	archive := tar.NewWriter(zipped)
	for _, f := range append([]File{{Name: "README.txt", Content: []byte(readme.String() + "\n")}}, files...) {
		if f.Err != nil {
			continue
		}
		header := &tar.Header{
			Name: "dominion-bundle/" + f.Name, Mode: 0o600, Size: int64(len(f.Content)), ModTime: time.Now(),
		}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(f.Content); err != nil {
			return err
		}
	}
	return cmp.Or(archive.Close(), zipped.Close())
}
