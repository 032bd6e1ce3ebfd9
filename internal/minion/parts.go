package minion

import (
	"dominion/internal/minion/agent"
	"dominion/internal/minion/candidate"
	"dominion/internal/minion/events"
	"dominion/internal/minion/funcface"
	"dominion/internal/minion/gatherer"
	"dominion/internal/minion/guardian"
	"dominion/internal/minion/identity"
	"dominion/internal/minion/monitor"
	"dominion/internal/minion/observer"
	"dominion/internal/minion/prober"
	"dominion/internal/minion/timetable"
	"dominion/internal/minion/upgrader"
	"dominion/internal/minion/witness"
	"dominion/internal/modules/prune"
	"dominion/internal/modules/service"
	"dominion/internal/modules/terminal"
	"dominion/internal/modules/track"
	"dominion/internal/sys/process"
	"dominion/internal/sys/statefile"
	"dominion/internal/trust/policy"
)

// listParts is the list of the agent's parts, for machines and sub-overlords alike. They open in this order. A zero
// daemon gives their declarations.
func (d *daemon) listParts() []agent.Part {
	return []agent.Part{
		events.Part(d.embed.Events),
		identity.Part(d.identity),
		guardian.Part(),
		gatherer.Part(d.cfg.factsDir, d.reofferIfMissingChanged),
		observer.Part(observer.PartOptions{
			IsOff: !d.cfg.inventory, Skip: d.cfg.inventorySkip, Journal: d.jobs, ListSources: d.listInventorySources,
		}),
		monitor.Part(d.cfg.rules, d.cfg.checks),
		timetable.Part(),
		witness.Part(),
		prober.Part(service.Probe),
		candidate.Part(d.cfg.confd),
		funcface.Part(funcface.Options{
			ACLDir: d.cfg.funcACL, OverlordOverride: d.cfg.funcOverride, Own: d.own, Running: d.cfg.running,
			CallContext: d.withStartChecker,
		}),
		upgrader.Part(upgrader.Options{IsAllowed: d.started.Upgrades, Trial: d.started.Trial, Stop: d.stop}),
	}
}

func (d *daemon) listInventorySources() observer.Sources {
	sources := listSources()
	sources.List = append(sources.List, d.track.Source())
	return sources
}

// fileLock is the empty file of pki.Dir.Lock.
var fileLock = statefile.Declare[[]byte]("lock", statefile.Ignore, statefile.OfMachine)

// filePolicy is the default of Config.Policy.
var filePolicy = statefile.Declare[policy.Policy]("policy.yaml", statefile.DoNotStart, statefile.OfMachine)

// listFiles returns the declarations of everything in the state directory.
func listFiles() []statefile.Entry {
	files := []statefile.Entry{
		filePolicy.Entry, FileKeptPolicy.Entry, fileLock.Entry, track.FileState.Entry, terminal.DirRecordings, prune.FileHistory.Entry,
		process.FileRunning.Entry,
	}
	for _, part := range new(daemon).listParts() {
		files = append(files, part.Files...)
	}
	return append(files, agent.ListFiles()...)
}
