package vnfs

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"dominion/internal/provision/vnfs/rootfs"
)

// Limits of a saved container image.
const (
	maxDescriptors = 1000
	maxLayers      = 1000
)

// A container is one image in the output of docker save or podman save. Paths are relative to its top.
type container struct {
	names  []string // tags, then the platform
	config string
	layers []string // the lowest first

	hasPlatform bool // An index names its platform, which it does not for signatures and attestations.
}

// A descriptor points to a blob (OCI image specification, descriptor.md).
type descriptor struct {
	Digest      string
	Annotations map[string]string
	Platform    struct{ OS, Architecture, Variant string }
}

// An ociDocument is an index, which has Manifests, or the manifest of one image.
type ociDocument struct {
	Manifests []descriptor
	Config    descriptor
	Layers    []descriptor
}

func isContainer(top *node) bool {
	has := func(name string) bool { return top.children[name] != nil }
	return !isRoot(top) && !isCapsule(top) && (has("manifest.json") || has("index.json") && has("blobs"))
}

func readJSON(top *node, name string, v any) error {
	b, err := top.readFile(name)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(b, v); err != nil {
		return fmt.Errorf("%.200q does not describe a container image: %v", name, err)
	}
	return nil
}

// containers lists the images of the formats docker-archive, docker-dir, oci-archive and oci-dir.
func containers(top *node) (list []container, err error) {
	b, err := top.readFile("manifest.json")
	if errors.Is(err, fs.ErrNotExist) {
		return indexedContainers(top)
	}
	if err != nil {
		return nil, err
	}
	if !bytes.HasPrefix(bytes.TrimSpace(b), []byte("[")) { // docker-dir
		var doc ociDocument
		err := readJSON(top, "manifest.json", &doc)
		return []container{doc.container(nil, func(d descriptor) string { return path.Base(blobPath(d)) })}, err
	}
	var saved []struct {
		Config           string
		RepoTags, Layers []string
	}
	if err := readJSON(top, "manifest.json", &saved); err != nil {
		return nil, err
	}
	for _, s := range saved {
		list = append(list, container{names: s.RepoTags, config: s.Config, layers: s.Layers})
	}
	if top.children["index.json"] == nil {
		return list, nil
	}
	// Docker writes both files. Only the index has every platform.
	indexed, err := indexedContainers(top)
	return addPlatforms(top, list, indexed), err
}

func indexedContainers(top *node) ([]container, error) {
	budget := maxDescriptors
	return ociContainers(top, "index.json", nil, &budget)
}

// addPlatforms adds to the images of manifest.json the names that the index has for them, and the index's
// other platforms if their layers were saved.
func addPlatforms(top *node, list, indexed []container) []container {
	isMissing := func(name string) bool {
		_, err := top.find(name)
		return err != nil
	}
	for _, c := range indexed {
		i := slices.IndexFunc(list, func(other container) bool { return other.config == c.config })
		switch {
		case i >= 0:
			list[i].names = append(list[i].names, c.names...)
		case c.hasPlatform && !slices.ContainsFunc(c.layers, isMissing):
			list = append(list, c)
		}
	}
	return list
}

func blobPath(d descriptor) string { return "blobs/" + strings.Replace(d.Digest, ":", "/", 1) }

func (doc ociDocument) container(names []string, locate func(descriptor) string) container {
	c := container{names: names, config: locate(doc.Config)}
	for _, layer := range doc.Layers {
		c.layers = append(c.layers, locate(layer))
	}
	return c
}

// ociContainers follows an index. It skips attestations, and platforms that were not saved.
func ociContainers(top *node, name string, names []string, budget *int) (list []container, err error) {
	if *budget--; *budget < 0 {
		return nil, fmt.Errorf("the container image index has more than %d entries", maxDescriptors)
	}
	var doc ociDocument
	if err := readJSON(top, name, &doc); err != nil {
		return nil, err
	}
	if len(doc.Layers) > 0 {
		return []container{doc.container(names, blobPath)}, nil
	}
	for _, d := range doc.Manifests {
		if _, err := top.find(blobPath(d)); err != nil || d.Platform.OS == "unknown" {
			continue
		}
		more := slices.Clone(names)
		if tag := cmp.Or(d.Annotations["io.containerd.image.name"], d.Annotations["org.opencontainers.image.ref.name"]); tag != "" {
			more = append(more, tag)
		}
		if p := d.Platform; p.Architecture != "" {
			more = append(more, path.Join(p.OS, p.Architecture, p.Variant))
		}
		found, err := ociContainers(top, blobPath(d), more, budget)
		if err != nil {
			return nil, err
		}
		for _, c := range found {
			c.hasPlatform = c.hasPlatform || d.Platform.Architecture != ""
			list = append(list, c)
		}
	}
	return list, nil
}

// choose picks the image with a tag, a platform or the ID of its configuration. An empty name picks the only image.
func choose(list []container, name string) (container, error) {
	var matches []container
	var known []string
	for _, c := range list {
		id := strings.TrimSuffix(path.Base(c.config), ".json")
		names := append(slices.Clone(c.names), id[:min(len(id), 12)])
		known = append(known, fmt.Sprintf("%.100q", names))
		same := func(other container) bool { return slices.Equal(other.layers, c.layers) }
		if (name == "" || slices.Contains(names, name)) && !slices.ContainsFunc(matches, same) {
			matches = append(matches, c)
		}
		if len(matches) > 1 && len(known) >= 20 {
			break
		}
	}
	switch {
	case len(list) == 0:
		return container{}, errors.New("the source contains no container image")
	case len(matches) != 1:
		return container{}, fmt.Errorf("choose one of the source's container images with --image NAME: %s",
			strings.Join(known[:min(len(known), 20)], " "))
	}
	return matches[0], nil
}

// flatten applies the layers of a saved container image to an empty tree.
func (im *importer) flatten(ctx context.Context, saved *node) (*tree, error) {
	list, err := containers(saved)
	if err != nil {
		return nil, err
	}
	c, err := choose(list, im.Image)
	if err != nil {
		return nil, err
	}
	if len(list) > 1 { // a tag may have chosen a platform
		im.Note("importing the container image %.100q", c.names)
	}
	var config struct {
		RootFS struct {
			DiffIDs []string `json:"diff_ids"`
		}
	}
	if err := readJSON(saved, c.config, &config); err != nil {
		return nil, err
	}
	sums := config.RootFS.DiffIDs
	if len(c.layers) > maxLayers || len(sums) > 0 && len(sums) != len(c.layers) {
		return nil, fmt.Errorf("the image has %d layers, but its configuration lists %d", len(c.layers), len(sums))
	}
	t := newTree()
	for i, layer := range c.layers {
		t.layer = i + 1
		sum, err := im.applyLayer(ctx, t, saved, layer)
		if err == nil && len(sums) > 0 && strings.HasPrefix(sums[i], "sha256:") && sums[i] != sum {
			err = errors.New("the checksum does not match; save the image again")
		}
		if err != nil {
			return nil, fmt.Errorf("layer %d of %d: %w", i+1, len(c.layers), err)
		}
	}
	t.twice = ""
	return t, nil
}

// applyLayer returns the digest of the uncompressed layer.
func (im *importer) applyLayer(ctx context.Context, t *tree, saved *node, name string) (string, error) {
	f, err := saved.openFile(name)
	if err != nil {
		return "", err
	}
	defer f.Close()
	plain, err := decompress(ctx, rootfs.Cancelable(ctx, f))
	if err != nil {
		return "", err
	}
	defer plain.Close()
	sum := sha256.New()
	err = im.readEntries(rootfs.NewReader(io.TeeReader(plain, sum)), t.addToLayer)
	return fmt.Sprintf("sha256:%x", sum.Sum(nil)), err
}

// Whiteouts hide files of lower layers (OCI image specification, layer.md).
const (
	whiteout       = ".wh."
	opaqueWhiteout = ".wh..wh..opq"
)

func (t *tree) addToLayer(f *file) error {
	base := path.Base(f.Name)
	hidden, isWhiteout := strings.CutPrefix(base, whiteout)
	if !strings.Contains("/"+f.Name, "/"+whiteout) {
		maps.DeleteFunc(f.Attrs, func(name, _ string) bool { // left by the storage of the host that built the image
			return strings.HasPrefix(name, "trusted.overlay.") || strings.HasPrefix(name, "user.overlay.")
		})
		return t.add(f)
	}
	dir, err := t.top.find(path.Dir(f.Name)) // through links, as the layer's files go
	switch {
	case err != nil || !isWhiteout: // there is nothing to hide
	case base == opaqueWhiteout:
		for name := range dir.children {
			t.hide(dir, name)
		}
	default:
		t.hide(dir, hidden)
	}
	return nil
}

// hide removes what lower layers have at and below a name. The current layer keeps its files, in any order.
func (t *tree) hide(dir *node, name string) {
	n := dir.children[name]
	if n == nil || n.layer != t.layer {
		delete(dir.children, name)
		return
	}
	for child := range n.children {
		t.hide(n, child)
	}
}

// dropContainerMarks removes the files by which systemd and others tell that they run in a container.
func (im *importer) dropContainerMarks(top *node) {
	for _, name := range []string{"/.dockerenv", "/run/.containerenv"} {
		if dir, err := top.find(path.Dir(name)); err == nil && dir.children[path.Base(name)] != nil {
			delete(dir.children, path.Base(name))
			im.Note("skipping %s, which would make a node behave as if it were a container", name)
		}
	}
}
