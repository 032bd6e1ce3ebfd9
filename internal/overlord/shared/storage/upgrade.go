package storage

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/shared/upgradegate"
	"dominion/internal/store"
	"dominion/internal/store/snapshot"
	"dominion/internal/trust/pki"
)

// CheckUpgrade judges the store of cfg as the overlord's next start would, and writes nothing. The overlord may be
// running. If the start would fail, the error is an *upgradegate.Refusal.
func CheckUpgrade(ctx context.Context, cfg settings.Config) (warnings []string, err error) {
	source, err := snapshot.OpenSource(ctx, cfg.StoreAddress())
	if err != nil {
		return nil, err
	}
	defer source.Close()

	older, err := source.FindOlder(ctx)
	if older == nil {
		return nil, err
	}
	return judgeUpgrade(ctx, older)
}

func judgeUpgrade(ctx context.Context, older *store.Older) (warnings []string, err error) {
	fleet, err := readOlderFleet(ctx, older)
	if err != nil {
		return nil, err
	}

	refusal, warnings := upgradegate.Judge(fleet)
	if refusal != nil {
		return warnings, refusal
	}
	return warnings, nil
}

func readOlderFleet(ctx context.Context, older *store.Older) (fleet upgradegate.Fleet, err error) {
	enrolled, enrolledErr := older.ListEnrolled(ctx)
	sites, sitesErr := metaSub.All(ctx, older)
	ephemeral, ephemeralErr := metaEphemeral.All(ctx, older)
	if err := errors.Join(enrolledErr, sitesErr, ephemeralErr); err != nil {
		return fleet, err
	}

	fleet.SkipsOldest = older.IsBeforeOldest()

	poolOf := make(map[string]string)
	emptyPools := make(map[string]bool)
	for _, row := range ephemeral {
		emptyPools[row.Pool] = true
		if row.Retired.IsZero() {
			poolOf[row.Name] = row.Pool
		}
	}
	for _, pool := range poolOf {
		delete(emptyPools, pool)
	}
	fleet.EmptyPools = slices.Sorted(maps.Keys(emptyPools))

	for _, e := range enrolled {
		isOverlord := e.Role == string(pki.Overlord)
		if isOverlord && !slices.Contains(sites, e.Name) { // This is our own name, or a site of a site.
			continue
		}
		m := upgradegate.Machine{
			Name: e.Name, Version: e.AgentVersion, IsSite: isOverlord, IsDiskless: e.Boot == "provision",
			Pool: poolOf[e.Name],
		}
		if e.Away != "" {
			m.LastSeen = e.LastSeen
		}
		fleet.Machines = append(fleet.Machines, m)
	}
	return fleet, nil
}

// A gate checks the upgrade of an older store once in a start. A host that stands by passes it when it begins to wait,
// so that a takeover never fails for it.
type gate struct {
	cfg       settings.Config
	log       *slog.Logger
	hasPassed bool
}

// checkOlder is a store.Options.CheckOlder.
func (g *gate) checkOlder(ctx context.Context, older *store.Older) error {
	if g.hasPassed {
		return nil
	}
	return g.noteVerdict(judgeUpgrade(ctx, older))
}

// checkBeforeWaiting returns only a refusal. If the store cannot be read, the next call tries again.
func (g *gate) checkBeforeWaiting(ctx context.Context) error {
	if g.hasPassed {
		return nil
	}
	err := g.noteVerdict(CheckUpgrade(ctx, g.cfg))
	if _, isRefused := errors.AsType[*upgradegate.Refusal](err); isRefused {
		return err
	}
	return nil
}

func (g *gate) noteVerdict(warnings []string, err error) error {
	for _, w := range warnings {
		g.log.Warn("the upgrade may lock machines out", "warning", w)
	}
	g.hasPassed = err == nil
	return err
}

// openStore opens the store behind the gate.
func openStore(ctx context.Context, cfg settings.Config, opt store.Options) (*store.DB, error) {
	g := &gate{cfg: cfg, log: opt.Log}
	opt.CheckOlder = g.checkOlder
	opt.MayStandBy = g.checkBeforeWaiting

	db, err := store.Open(ctx, cfg.StoreAddress(), opt)
	if refusal, ok := errors.AsType[*upgradegate.Refusal](err); ok {
		return nil, refusal
	}
	return db, err
}

// HasStore reports whether an overlord has run in the state directory of cfg, and so should have a store.
func HasStore(cfg settings.Config) bool {
	_, err := os.Stat(filepath.Join(cfg.State, statedir.TLSCert))
	return !errors.Is(err, fs.ErrNotExist)
}
