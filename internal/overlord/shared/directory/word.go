package directory

import (
	"maps"
	"path"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/internal/machine/label"
	"dominion/internal/text/nameset"
	"dominion/internal/wire/session"
)

// Word is what one sub-overlord says of the machines at the end of one route.
type Word struct {
	// Site is the sub-overlord's name, and Path its path.
	Site, Path string
	// Records is nil if the sub-overlord has never reported any.
	Records *Records

	d         *Directory
	via       string
	isUnheard bool // isUnheard reports whether the machines of the route are not known at all.
}

// Words has the word of each sub-overlord on a route, the highest first.
type Words []Word

// ListWords returns what the sub-overlords on a route say. via is that of its machines.
func (d *Directory) ListWords(via string) (words Words) {
	for at := via; at != "" && at != "."; at = path.Dir(at) {
		words = append(words, Word{Site: path.Base(at), Path: at, Records: d.records[at], d: d, via: via})
	}
	slices.Reverse(words)

	isUnheard := slices.ContainsFunc(words, func(w Word) bool { return d.Unheard.Has(w.Site) })
	for i := range words {
		words[i].isUnheard = isUnheard
	}
	return words
}

// FindRecord returns false if the machine's record has not arrived, or is that of a predecessor.
func (w Word) FindRecord(name string) (_ Record, isKnown bool) {
	places := w.d.Find(name)
	at := slices.IndexFunc(places, func(m Machine) bool { return m.Via == w.via })
	isOnlyInAMap := at < 0 && !w.isUnheard
	if w.Records == nil {
		return Record{}, isOnlyInAMap
	}

	record := w.Records.machines[name]
	switch {
	case record == nil:
		isNeverReported := w.Records.Version == "" && w.Path != w.via
		return Record{}, isOnlyInAMap || isNeverReported
	case at >= 0 && places[at].SinceMs != record.sinceMs:
		return Record{}, false
	}
	return *record, true
}

// FindLabels returns the labels that the sub-overlords give a machine. The higher one wins. isKnown is false if a
// record is missing.
func (words Words) FindLabels(name string) (labels label.Set, isKnown bool) {
	for _, w := range words {
		record, isKnown := w.FindRecord(name)
		if !isKnown {
			return nil, false
		}
		labels = label.Merge(record.Labels(), labels)
	}
	return labels, true
}

// DescribeMaintenance converts a period of a record for the API.
func DescribeMaintenance(p session.MapMaintenance, folded, site string) *apipb.Maintenance {
	return &apipb.Maintenance{
		Machines: folded, SinceMs: p.SinceMs, UntilMs: p.UntilMs, Operator: p.Operator, Reason: p.Reason, Site: site,
	}
}

// LacksRecords reports whether a sub-overlord has never reported its records.
func (words Words) LacksRecords() bool {
	return slices.ContainsFunc(words, func(w Word) bool { return w.Records == nil })
}

// HasMaintenance reports whether the records of any sub-overlord have a maintenance.
func (d *Directory) HasMaintenance() bool {
	for _, r := range d.records {
		if r.resting > 0 {
			return true
		}
	}
	return false
}

// FindRecords returns the records of the sub-overlord at a path, or nil.
func (d *Directory) FindRecords(via string) *Records { return d.records[via] }

// OmitRecords returns the directory as if no sub-overlord had reported any records.
func (d *Directory) OmitRecords() *Directory {
	out := *d
	out.records = nil
	return &out
}

// ListSites returns the paths of the sub-overlords at every level, sorted. The caller must not change them.
func (d *Directory) ListSites() []string { return d.sitePaths }

// ListClaimed returns the names of all machines, accepted or not.
func (d *Directory) ListClaimed() nameset.Set {
	return d.Names.With(d.refused.selectNames(isAny).List()...)
}

// ListRefusedPlaces returns the places at which a name is claimed in vain.
func (d *Directory) ListRefusedPlaces(name string) []Machine { return d.refused.find(name) }

// FindSinceMs returns when the ephemeral machine of a name enrolled, or 0.
func (d *Directory) FindSinceMs(name string) int64 {
	if places := d.Find(name); len(places) > 0 {
		return places[0].SinceMs
	}
	return 0
}

// AwaitsRecord reports whether a machine below a sub-overlord is newer than the records on its route. One that a
// sub-overlord may have had before its first report is not.
func (d *Directory) AwaitsRecord(name string) bool {
	if !d.Names.Has(name) {
		return d.Unheard.Len() == 0
	}
	return slices.ContainsFunc(d.Find(name), func(m Machine) bool {
		return slices.ContainsFunc(d.ListWords(m.Via), func(w Word) bool {
			_, isKnown := w.FindRecord(name)
			return w.Records != nil && !isKnown
		})
	})
}

// ListIncompleteSites returns the paths of the sub-overlords whose records lack one of some machines.
func (d *Directory) ListIncompleteSites(names []string) []string {
	routes := make(map[string]Words)
	isIncomplete := make(map[string]bool)
	for _, name := range names {
		for _, m := range d.Find(name) {
			if d.isBehindAwaited(m) {
				continue
			}
			if routes[m.Via] == nil {
				routes[m.Via] = d.ListWords(m.Via)
			}
			for _, w := range routes[m.Via] {
				if _, isKnown := w.FindRecord(name); !isKnown {
					isIncomplete[w.Path] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(isIncomplete))
}

// MeasureRoom returns how many bytes the records of the sub-overlord at a path may have, beside the rest of its branch.
func (d *Directory) MeasureRoom(via string) int {
	room := MaxBranchRecords
	for other, r := range d.records {
		if other != via && strings.HasPrefix(other+"/", findBranch(via)+"/") {
			room -= r.Size
		}
	}
	for _, row := range d.kept {
		for _, m := range row.Marks {
			if findBranch(m.Via) == findBranch(via) {
				room -= measureMarks(m.Marks)
			}
		}
	}
	return room
}

// ListPlacesOfShared returns all places of the names that have several.
func (d *Directory) ListPlacesOfShared() []Machine { return d.shared }

// findShared returns the places of the names that have several.
func (all machines) findShared() (places machines) {
	for i, m := range all {
		followsTwin := i > 0 && all[i-1].Name == m.Name
		precedesTwin := i+1 < len(all) && all[i+1].Name == m.Name
		if followsTwin || precedesTwin {
			places = append(places, m)
		}
	}
	return places
}

// HasSecondPlace reports whether two overlords have a machine's name and key, as during a move.
func (d *Directory) HasSecondPlace(name string) bool {
	var keys []string
	for _, m := range slices.Concat(d.accepted.find(name), d.refused.find(name)) {
		if m.Key != "" && slices.Contains(keys, m.Key) {
			return true
		}
		keys = append(keys, m.Key)
	}
	return false
}
