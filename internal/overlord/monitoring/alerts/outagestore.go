package alerts

import (
	"context"
	"time"

	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/target"
)

// metaOutages holds the open outages of each destination that has ever had one.
var metaOutages = meta.NewFamily[storedOutages]("outages/", meta.JSON,
	meta.Report("cannot read the merged incidents of an alert destination, so they will be resolved early"))

type storedOutages struct {
	Destination string         `json:"destination"`
	Open        []storedOutage `json:"open"`
	Last        string         `json:"last,omitempty"` // Last is the name of the newest outage.
}

type storedOutage struct {
	Name     string            `json:"name"`
	Since    time.Time         `json:"since"`
	Opened   time.Time         `json:"opened"`
	Machines map[string]string `json:"machines"` // Machines has the folded names for each way.
}

func (o *outage) foldMachines() map[string]string {
	names := make(map[string][]string)
	for subject := range o.machines {
		names[subject.Way] = append(names[subject.Way], subject.Machine)
	}
	folded := make(map[string]string, len(names))
	for way, list := range names {
		folded[way] = target.Fold(list)
	}
	return folded
}

func (stored storedOutages) unfold() (all outages) {
	for _, one := range stored.Open {
		o := &outage{name: one.Name, since: one.Since, opened: one.Opened, machines: map[store.AlertSubject]bool{}}
		for way, folded := range one.Machines {
			names, _ := target.Unfold(folded) // foldMachines has written them.
			for _, name := range names {
				o.machines[store.AlertSubject{Way: way, Machine: name, Name: awayEvent}] = true
			}
		}
		all = append(all, o)
	}
	return all.dropEnded()
}

func (s *Service) loadOutages(ctx context.Context) error {
	rows, err := metaOutages.All(ctx, s.Storage.DB)
	s.routing.outages = make(map[string]outages, len(rows))
	s.routing.lastOutage = make(map[string]string, len(rows))
	for _, stored := range rows {
		s.routing.lastOutage[stored.Destination] = stored.Last
		s.routing.outages[stored.Destination] = stored.unfold()
	}
	return err
}

func (s *Service) saveOutages(ctx context.Context, tx *store.Tx, destination string) error {
	stored := storedOutages{Destination: destination, Last: s.routing.lastOutage[destination]}
	for _, o := range s.routing.outages[destination] {
		stored.Open = append(stored.Open, storedOutage{o.name, o.since, o.opened, o.foldMachines()})
	}
	return metaOutages.At(destination).Set(ctx, tx, stored)
}
