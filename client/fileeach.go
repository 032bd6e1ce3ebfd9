package client

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/work/callargs"
	"dominion/internal/work/copysource"
	"dominion/internal/work/mistake"
	"dominion/internal/work/steps"
	"dominion/internal/work/templates"
	"dominion/target"
)

// Each says how a copy gives each machine its own files; see docs/daily/templates.md.
type Each struct {
	// Template renders a single file for each machine, and in a directory the files whose names end in .tmpl.
	Template bool
	// PerMachine takes the files of each machine from the entry of the source directory that has its name.
	PerMachine bool
	// Vars has the variables of the templates.
	Vars Vars
}

// Vars has the variables of templates.
type Vars struct {
	File   string            // File is the path of a YAML file with the keys all, groups and machines. It may be empty.
	Values map[string]string // Values override the file.
}

func (v Vars) makeNote() callargs.VarsNote {
	note := callargs.VarsNote{VarsFile: v.File != ""}
	for key := range v.Values {
		if note.Vars == nil {
			note.Vars = make(map[string]string)
		}
		note.Vars[key] = "set"
	}
	return note
}

func (e Each) describeSource(path string, opt SendOptions) *copysource.Each {
	kind := copysource.Kind{Template: e.Template, PerMachine: e.PerMachine}
	return &copysource.Each{Kind: kind, Path: path, Exclude: opt.Exclude}
}

// SendEach is Conn.Send for files that differ between the machines of the target. Give Sent.Manifests to copy.put as
// the argument manifests. If a machine lacks a value or a file, SendEach fails before it uploads anything.
func (c *Client) SendEach(ctx context.Context, path string, each Each, opt SendOptions) (*Sent, error) {
	source := each.describeSource(path, opt)
	if _, err := c.readEach(ctx, callargs.MethodPut, each.Vars, source); err != nil {
		return nil, err
	}
	sent, err := c.conn.sendVariants(ctx, source, opt)
	if err == nil {
		sent.VarsNote = each.Vars.makeNote()
	}
	return sent, err
}

// RenderEach writes the files that SendEach would upload to the local path dir/MACHINE/to, and returns the machines.
// Of opt, only Exclude matters.
func (c *Client) RenderEach(ctx context.Context, path, to, dir string, each Each, opt SendOptions) ([]string, error) {
	source := each.describeSource(path, opt)
	machines, err := c.readEach(ctx, "", each.Vars, source)
	if err != nil {
		return nil, err
	}
	return machines, source.WriteBelow(dir, to)
}

// readEach fills in the variants of some sources for the machines that an order of method would reach, and returns
// those machines. The method is empty if nothing will be ordered.
func (c *Client) readEach(ctx context.Context, method string, v Vars, sources ...*copysource.Each) ([]string, error) {
	vars, err := templates.LoadVars(v.File, v.Values, c.opt.Private)
	if err != nil {
		return nil, err
	}
	hasOwnCollector := !mistake.IsHandled(ctx)
	ctx, _ = c.reportByDefault(ctx) // The order names the machines that it leaves out.
	r, err := c.ResolveFor(ctx, method)
	if err != nil || len(r.Names) == 0 {
		return nil, err
	}

	set := templates.NewSet(templateFleet{c.conn}, vars)
	if err := copysource.ReadEach(ctx, set, r.Names, sources...); err != nil {
		return nil, err
	}
	if hasOwnCollector && method != "" {
		return r.Names, mistake.Refuse(ctx)
	}
	return r.Names, nil
}

// sendVariants uploads the files and manifests of a source. It makes no packs, which would differ for each manifest.
func (c *Conn) sendVariants(ctx context.Context, source *copysource.Each, opt SendOptions) (*Sent, error) {
	opt.Defer = false
	opt.Unreadable = nil
	s := c.newSender(opt)
	s.makesNoPacks = true
	local, err := s.sendUnrendered(ctx, source)
	if err != nil {
		return nil, err
	}

	machines := make(map[blob.Digest][]string) // The key is that of the manifest without its salt.
	values := make(map[blob.Digest]string)
	for _, v := range source.Variants {
		m, rendered := s.listEntries(v, local)
		plain, err := encodeManifest(m, source.Path)
		if err != nil {
			return nil, err
		}
		key := blob.Digest(sha256.Sum256(plain))
		machines[key] = append(machines[key], v.Machines...)
		if values[key] != "" {
			continue
		}
		if len(values) == callargs.MaxManifests {
			return nil, errTooManyVariants(source, v)
		}
		if values[key], err = s.addVariant(ctx, m, rendered, source.Path); err != nil {
			return nil, err
		}
		s.out.tree.Tree = v.Tree
	}

	s.out.Manifests = make(map[string]string, len(values))
	for key, value := range values {
		s.out.Manifests[target.Fold(machines[key])] = value
	}
	if err := s.sendBatch(ctx); err != nil {
		return nil, fmt.Errorf("send %s: %w", source.Path, err)
	}
	return s.out, nil
}

// errTooManyVariants suggests the machines before the variant v as the first of several orders.
func errTooManyVariants(source *copysource.Each, v *copysource.Variant) error {
	var first []string
	for _, before := range source.Variants[:slices.Index(source.Variants, v)] {
		first = append(first, before.Machines...)
	}
	return call.Errorf(call.Invalid, "%s gives the machines more than %d different sets of files, which is the limit "+
		"of an order; split the target, for example into %s and the rest",
		source.Path, callargs.MaxManifests, phrase.ReadableNames(first))
}

// sendUnrendered sends each regular file of a source that is no template. It returns their entries by local path.
func (s *sender) sendUnrendered(ctx context.Context, source *copysource.Each) (map[string]blob.Entry, error) {
	lastTop := ""
	for _, v := range source.Variants {
		if v.Tree.Top == lastTop { // The variants of one tree follow each other.
			continue
		}
		lastTop = v.Tree.Top
		for f := range v.Files() {
			if f.Type == blob.File && !f.IsRendered {
				f.Mtime = f.Info.ModTime().UnixNano()
				s.m.Entries = append(s.m.Entries, f.Entry)
				s.paths = append(s.paths, f.Local)
				s.all += f.Size
			}
		}
	}
	if err := s.files(ctx); err != nil {
		return nil, err
	}

	local := make(map[string]blob.Entry, len(s.paths))
	for i, path := range s.paths {
		local[path] = s.m.Entries[i]
	}
	return local, nil
}

// listEntries returns the manifest of a variant, and its rendered files.
func (s *sender) listEntries(v *copysource.Variant, local map[string]blob.Entry) (m *blob.Manifest, rendered []*outgoing) {
	m = new(blob.Manifest)
	for f := range v.Files() {
		if sent, wasSent := local[f.Local]; wasSent && !f.IsRendered {
			f.Size = sent.Size
			f.Digest = sent.Digest
		}
		if f.IsRendered && f.Size > 0 {
			rendered = append(rendered, newOutgoing(*f.Digest, f.Content))
		}
		if s.opt.Owner && f.Type != blob.Link {
			s.setOwner(&f.Entry, f.Info)
		}
		m.Entries = append(m.Entries, f.Entry)
	}
	return m, rendered
}

// addVariant adds a manifest and its rendered files to the batch, and returns its value for Sent.Manifests. Every
// manifest gets a salt, because only the machine knows whether a file is closed at its destination.
func (s *sender) addVariant(ctx context.Context, m *blob.Manifest, rendered []*outgoing, path string) (string, error) {
	m.Salt = rand.Text()
	text, err := encodeManifest(m, path)
	if err != nil {
		return "", err
	}

	manifest := newOutgoing(sha256.Sum256(text), text)
	for _, f := range append(rendered, manifest) {
		s.all += f.size
		s.addToBatch(f)
		if !s.batch.isFull() {
			continue
		}
		if err := s.sendBatch(ctx); err != nil {
			return "", fmt.Errorf("send %s: %w", path, err)
		}
	}

	s.out.Files = max(s.out.Files, len(m.Entries))
	s.out.Bytes = max(s.out.Bytes, m.Bytes)
	s.out.RegularFiles = max(s.out.RegularFiles, countFiles(m))
	return callargs.FormatManifest(manifest.digest, len(text)), nil
}

// checkManifests refuses an order with a machine that has joined its target since the files were made.
func checkManifests(method string, args []byte, machines []string) error {
	list := &steps.List{Steps: []steps.Step{{Call: method, With: args}}}
	if method == MethodSteps {
		list, _ = steps.Parse(args) // describeCall has checked it.
	}

	for _, step := range list.Steps {
		var in callargs.PutIn
		if step.Call != callargs.MethodPut || json.Unmarshal(step.With, &in) != nil {
			continue
		}
		shares, err := in.ListShares()
		if err != nil {
			return err
		}
		if in.Manifests == nil {
			continue
		}

		var covered []string
		for _, share := range shares {
			names, err := target.Unfold(share.Machines)
			if err != nil {
				return call.Errorf(call.Invalid, "manifests: %v", err)
			}
			covered = append(covered, names...)
		}
		if lacking := nameset.Subtract(machines, nameset.Sort(covered)); len(lacking) > 0 {
			return call.Errorf(call.Conflict, "no files were made for %s, which the target now includes; nothing "+
				"was changed; repeat the command", phrase.ReadableNames(lacking))
		}
	}
	return nil
}
