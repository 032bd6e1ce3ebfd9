package siterecords

import (
	"context"
	"encoding/json"
	"strings"

	"dominion/call"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/wire/session"
)

// maxAnswers bounds the bytes of all pages of one answer. Their JSON is larger than the records.
const maxAnswers = 2 * directory.MaxBranchRecords

// fetchRecords brings the directory's records of one sub-overlord up to date.
func (k *Keeper) fetchRecords(ctx context.Context, via string) error {
	old := k.Directory.Last().FindRecords(via)
	if old == nil {
		old = &directory.Records{Via: via}
	}

	pages, err := k.fetchPages(ctx, old)
	isUnchanged := err == nil && old.Version != "" && pages[0].Version == old.Version
	if isUnchanged {
		return nil
	}

	var next *directory.Records
	if err == nil {
		next, err = old.Apply(pages, k.Directory.Last().MeasureRoom(via))
	}
	k.Directory.SetRevocations(k.access.Revocations())
	switch {
	case call.CodeOf(err) == call.TooMany: // The old records would stay in force for good.
		k.Directory.SetRecords(via, nil)
	case err == nil && !next.Equal(k.Directory.Last().FindRecords(via)):
		k.Directory.SetRecords(via, next)
		k.SendCopiesSoon()
	}
	return err
}

func (k *Keeper) fetchPages(ctx context.Context, old *directory.Records) (pages []session.DirectoryResult, _ error) {
	ask := session.DirectoryArgs{Path: strings.Split(old.Via, "/"), Known: old.Version}
	if k.Parent == nil {
		ask.Position = old.Position
	}
	for room := maxAnswers; ; {
		answer, err := k.askForPage(ctx, ask)
		if err != nil {
			return nil, err
		}
		var page session.DirectoryResult
		if err := decodeAnswer(answer, &page, &room); err != nil {
			return nil, err
		}

		pages = append(pages, page)
		isValid := page.Version != "" && (ask.Known != "" || !page.IsChange)
		switch {
		case !isValid, page.Last != "" && page.Last <= ask.After:
			return nil, call.Errorf(call.Invalid, "its records are malformed: the pages are inconsistent")
		case page.Last == "":
			return pages, nil
		}
		ask.After = page.Last
	}
}

// decodeAnswer decodes a page, and counts it against room.
func decodeAnswer(answer []byte, page any, room *int) error {
	const leastPage = 16 << 10 // It bounds the number of pages.
	*room -= max(len(answer), leastPage)
	if *room < 0 {
		return directory.ErrTooManyRecords()
	}
	if err := json.Unmarshal(answer, page); err != nil {
		return call.Errorf(call.Invalid, "its records are malformed: %v", err)
	}
	return nil
}
