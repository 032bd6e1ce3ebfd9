package overlord

import (
	"log/slog"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
)

// openStateDir opens the state directory, which may be a fresh volume or one that Kubernetes has mounted again.
func openStateDir(cfg settings.Config, log *slog.Logger) (*pki.Dir, error) {
	if err := statedir.ClaimEmpty(cfg.State); err != nil {
		return nil, err
	}
	if !cfg.InContainer {
		return pki.OpenDir(cfg.State)
	}

	wasOpen, err := statedir.UndoFSGroup(cfg.State)
	if err != nil {
		return nil, err
	}
	if wasOpen {
		log.Info("made the state directory private again; it was accessible to the pod's fsGroup", "state", cfg.State)
	}

	dir, err := pki.OpenDir(cfg.State)
	return dir, statedir.ExplainDenied(err)
}
