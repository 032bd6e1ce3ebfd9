package minion

import (
	"context"
	"time"

	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/minion/events"
	"dominion/internal/minion/rules"
	"dominion/internal/sys/await"
)

const (
	// eventMaintenance is open while root on the machine keeps changes away.
	eventMaintenance = rules.OwnPrefix + "maintenance"

	maintenanceEvery = 10 * time.Second // It delays only the event, since each call reads the file.
)

// reportMaintenance keeps an event open for the machine's own maintenance, so that it cannot hide in one.
func (d *daemon) reportMaintenance(ctx context.Context) {
	for {
		if err := d.agent.CheckMaintenance(d.agent.Now()); err != nil {
			events.Report(d.agent, eventMaintenance, event.Warning, call.DetailOf(err))
		} else {
			events.Report(d.agent, eventMaintenance, event.OK, "the machine accepts changes again")
		}
		if await.Sleep(ctx, maintenanceEvery) != nil {
			return
		}
	}
}
