package siterecords

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
	"dominion/target"
)

// maxAnswers bounds the bytes of all pages of one answer. The rows of a released sub-overlord have more than records.
const maxAnswers = 2 * directory.MaxBranchRecords

// fetchRecords brings the directory's records of one sub-overlord up to date.
func (k *Keeper) fetchRecords(ctx context.Context, via string) error {
	old := k.Directory.Last().FindRecords(via)
	if old == nil {
		old = &directory.Records{Via: via}
	}

	pages, err := k.fetchPages(ctx, via, old.Version)
	if subquery.OutcomeOf(err) == subquery.TooOld {
		pages, err = k.fetchFromReleased(ctx, via)
	}
	isUnchanged := err == nil && old.Version != "" && pages[0].Version == old.Version
	if isUnchanged {
		return nil
	}

	var next *directory.Records
	if err == nil {
		next, err = old.Apply(pages, k.Directory.Last().MeasureRoom(via))
	}
	if err == nil {
		err = refuseLoss(old, next, k.Directory.Last())
	}
	switch {
	case call.CodeOf(err) == call.TooMany: // The old records would stay in force for good.
		k.Directory.SetRecords(via, nil)
	case err == nil && !next.Equal(k.Directory.Last().FindRecords(via)):
		k.Directory.SetRecords(via, next)
	}
	return err
}

func (k *Keeper) fetchPages(ctx context.Context, via, known string) (pages []session.DirectoryResult, _ error) {
	ask := session.DirectoryArgs{Path: strings.Split(via, "/"), Known: known}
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
		isValid := page.Version != "" && (known != "" || !page.IsChange)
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

// fetchFromReleased makes records from the rows of session.map, which every release answers.
func (k *Keeper) fetchFromReleased(ctx context.Context, via string) ([]session.DirectoryResult, error) {
	hops := strings.Split(via, "/")
	ask := session.MapArgs{Path: hops[1:], Details: true, Groups: true}
	var rows session.MapResult
	for room := maxAnswers; ; {
		answer, err := subquery.AskHop(ctx, k.Core, hops[0], session.MethodMap, ask)
		if err != nil {
			return nil, err
		}
		var page session.MapResult
		if err := decodeAnswer(answer, &page, &room); err != nil {
			return nil, err
		}

		knowsDetails := page.Problems != nil || rows.Detailed
		if knowsDetails && !page.Detailed {
			return nil, call.Errorf(call.Unavailable, "the sub-overlord was restored from a backup, or cannot read "+
				"its store")
		}
		if ask.After == "" {
			rows = page
		} else {
			rows.Machines = append(rows.Machines, page.Machines...)
		}
		if !page.More || len(page.Machines) == 0 {
			records, err := convertRows(rows, k.Directory.Last())
			return []session.DirectoryResult{records}, err
		}
		ask.After = page.Machines[len(page.Machines)-1].Name
	}
}

// convertRows returns the records that a released sub-overlord's rows and groups stand for.
func convertRows(rows session.MapResult, d *directory.Directory) (session.DirectoryResult, error) {
	catalogue := &session.GroupCatalogue{Groups: make(map[string]session.GroupDefinition)}
	members := make(map[string][]string)
	room := call.MaxMachines
	for group, folded := range rows.Groups {
		names, err := target.Unfold(folded)
		if err != nil {
			return session.DirectoryResult{}, call.Errorf(call.Invalid, "its records are malformed: %v", err)
		}
		room -= len(names)
		if room < 0 {
			return session.DirectoryResult{}, directory.ErrTooManyRecords()
		}
		members[group] = names
		catalogue.Groups[group] = session.GroupDefinition{}
	}

	records := make(map[string]session.MachineRecord)
	for name, groups := range nameset.Invert(members) {
		records[name] = session.MachineRecord{Groups: groups}
	}
	for _, row := range rows.Machines {
		record := records[row.Name]
		if row.Detail != nil {
			record.Labels = row.Detail.Labels
		}
		if row.Detail != nil && row.Detail.Maintenance != nil {
			record.Maintenance = []session.MapMaintenance{*row.Detail.Maintenance}
		}
		records[row.Name] = record
	}

	page := session.DirectoryResult{Catalogue: catalogue}
	for _, name := range slices.Sorted(maps.Keys(records)) {
		record := records[name]
		record.SinceMs = d.FindSinceMs(name)
		page.Records = append(page.Records, session.SharedRecord{Machines: name, MachineRecord: record})
	}
	return page, nil
}
