// Package ephemeral retires machines that come and go, and tells a sub-overlord's parent of them.
//
// A token marks a machine as ephemeral (package enrol), and its own overlord retires it. The overlords above hear of
// each change, and put it into their directories.
package ephemeral

import (
	"context"
	"crypto/x509"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/lifecycle/certs"
	"dominion/internal/overlord/lifecycle/presence"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/targeting/routes"
	"dominion/internal/overlord/targeting/siterecords"
	"dominion/internal/wire/session"
)

// Keeper is the overlord's part for ephemeral machines.
type Keeper struct {
	*core.Core
	Parts

	retiring sync.Mutex                   // retiring is held while machines leave, or one is admitted against its record.
	assumed  map[string]*x509.Certificate // assumed has the machines that wait for their record until a hold is over.

	clocks  clocks
	returns returns
	outages outages
	below   below
	above   above

	reporting *core.Task

	offlineNotice, tokenNotices atomic.Pointer[[]*apipb.Notice]

	swept       time.Time       // The caller of checkTokens owns swept and recentPools.
	recentPools map[string]bool // recentPools had a machine shortly before the last sweep.
}

// Parts are the components that a Keeper needs. All are required.
type Parts struct {
	Records  *siterecords.Keeper
	Routes   *routes.Router
	Certs    *certs.Manager
	Presence *presence.Watcher
}

// New returns a Keeper.
func New(co *core.Core, parts Parts) *Keeper {
	k := &Keeper{Core: co, Parts: parts, below: below{listed: make(map[string]map[string]bool)}}
	k.reporting = core.OnChange("report machines and labels to the parent", k.report).AlsoWhile(k.reportsOffline)
	return k
}

// Part adds ephemeral machines to the daemon.
func (k *Keeper) Part() core.Part {
	return core.Part{
		Load: func(ctx context.Context) error {
			k.loadReturns()
			return k.loadOutages(ctx)
		},
		Admit:   k.admitAndReport,
		Notices: k.listNotices,
		Tasks: []*core.Task{
			core.OnChange("retire ephemeral machines", k.tend).AlsoWhile(k.clocks.isCounting),
			k.reporting,
			core.OnChange("check the tokens of ephemeral machines", k.checkTokens).AtMostEvery(3 * time.Second),
		},
	}
}

// ReportsPart adds the reports of sub-overlords about their ephemeral machines.
func (k *Keeper) ReportsPart() core.Part {
	return core.Part{FromMachines: []session.Route{session.HandleJSON(session.MethodEphemeral, k.receive)}}
}

func (k *Keeper) tend(ctx context.Context) error {
	return errors.Join(k.Storage.LoadEphemeral(ctx), k.settleAssumed(ctx), k.retireOverdue(ctx))
}

func (k *Keeper) listNotices() []*apipb.Notice {
	notices := k.outages.listNotices()
	for _, stored := range []*atomic.Pointer[[]*apipb.Notice]{&k.tokenNotices, &k.offlineNotice} {
		if list := stored.Load(); list != nil {
			notices = append(notices, *list...)
		}
	}
	return notices
}
