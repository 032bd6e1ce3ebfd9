//go:build linux

package minion

import (
	"context"
	"strings"

	"dominion/internal/modules/service"
	"dominion/internal/modules/sysctl"
	"dominion/internal/modules/user"
	"dominion/internal/sys/place"
	"dominion/internal/work/backlog"
)

// resolveSubject is the backlog.Resolver of the built-in modules.
func resolveSubject(ctx context.Context, subject string) []string {
	switch kind, name, _ := strings.Cut(subject, "/"); kind {
	case backlog.KindUnit:
		return []string{kind + "/" + service.ResolveUnit(ctx, name)}
	case backlog.KindKeys:
		return place.ListNames(user.ListKeyFiles(ctx, name)...)
	case backlog.KindSysctl:
		return place.ListNames(sysctl.KeptFile)
	case backlog.KindMount:
		return []string{kind + place.ResolvePath("/"+name, place.Follow)}
	}
	return place.ListNames(subject)
}
