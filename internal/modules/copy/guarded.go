package copy

import (
	"io"
	"path"

	"dominion/blob"
	"dominion/internal/modules/guarded"
	"dominion/internal/sys/place"
)

// plan passes a change on, if the copy is guarded.
func (p *putter) plan(c change) {
	if p.guard == nil {
		return
	}

	e := c.entry
	planned := guarded.Entry{Path: path.Join(p.top, e.Path), Type: e.Type, Target: e.Target, As: p.draftAs(e, c.to)}
	switch {
	case e.Type == blob.Link:
		to := p.wanted(e, nil, true)
		planned.As = place.As{}
		if p.in.Owner+p.in.Group != "" {
			planned.As = place.As{UID: &to.uid, GID: &to.gid}
		}
	case !c.isRewritten:
	case c.verified != nil:
		planned.Fill = guarded.FillWith(c.verified)
	default:
		planned.Fill = func(w io.Writer) error { return p.fetch(e, w) }
	}
	p.guard.Add(p.ctx, planned)
}

// fetch writes the verified content of a file.
func (p *putter) fetch(e *blob.Entry, w io.Writer) error {
	if e.Size > blob.MaxPacked {
		return p.source.WriteVerified(p.ctx, e, w)
	}
	content, err := p.source.ReadAll(p.ctx, *e.Digest, e.Size)
	if err == nil {
		_, err = w.Write(content)
	}
	return err
}

// planDeletion is plan for a path below the destination that the copy deletes.
func (p *putter) planDeletion(name string) {
	if p.guard != nil {
		p.guard.Add(p.ctx, guarded.Entry{Path: path.Join(p.top, name)})
	}
}

// noteGuardedFile names a regular file for the validator of a guarded copy.
func (p *putter) noteGuardedFile(e *blob.Entry) {
	if p.guard != nil {
		p.guard.NoteFile(path.Join(p.top, e.Path))
	}
}
