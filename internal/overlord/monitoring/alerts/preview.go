package alerts

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/phrase"
	"dominion/internal/text/preview"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/policy"
)

// DestinationPreview answers the previews of destinations.
type DestinationPreview struct {
	service *Service
	// guesses paces the previews, since each tells whether a guessed password is the stored one and leaves no record.
	guesses *rate.Limiter
}

// NewDestinationPreview returns a DestinationPreview.
func NewDestinationPreview(s *Service) *DestinationPreview {
	return &DestinationPreview{service: s, guesses: rate.NewLimiter(rate.Every(time.Second), 2*maxStored)}
}

// PreviewSetDestination implements PreviewServiceHandler.
func (p *DestinationPreview) PreviewSetDestination(
	ctx context.Context, r *apipb.SetDestinationRequest,
) (*apipb.Preview, error) {
	s := p.service
	c, err := s.access.Admit(ctx, policy.AlertsSet, truncate.Bytes(r.GetName(), 80))
	if err != nil {
		return nil, err
	}
	if p.guesses.Wait(ctx) != nil {
		return nil, call.Errorf(call.Busy, "too many previews of alert destinations; try again in a minute")
	}

	old, next, _, err := s.planDestination(c, r)
	if err != nil {
		return nil, err
	}
	return compareDestinations(old, next), nil
}

// PreviewRemoveDestination implements PreviewServiceHandler.
func (p *DestinationPreview) PreviewRemoveDestination(
	ctx context.Context, r *apipb.RemoveDestinationRequest,
) (*apipb.Preview, error) {
	s, name := p.service, r.GetName()
	if _, err := s.access.Admit(ctx, policy.AlertsSet, truncate.Bytes(name, 80)); err != nil {
		return nil, err
	}

	s.rescan()
	listed := s.describe(name)
	s.mu.Lock()
	stored := s.stored[name]
	s.mu.Unlock()
	if err := checkRemovable(name, listed, stored); err != nil {
		return nil, err
	}

	before := []preview.Field{{Name: "state", Value: "only its queued alerts remain"}}
	if stored != nil {
		before = stored.listFields()
	}
	out := preview.Compare(before, nil)
	if waiting := int(listed.GetWaiting()); waiting > 0 {
		out.Notes = append(out.Notes, phrase.Plural(waiting, "undelivered alert")+" would be dropped")
	}
	return out, nil
}

// compareDestinations says what storing next would change. old may be nil.
func compareDestinations(old, next *destination) *apipb.Preview {
	if old == nil {
		return preview.Compare(nil, next.listFields())
	}
	return preview.Compare(old.listFields(), next.listFields())
}

func (d *destination) listFields() []preview.Field {
	if d.unread {
		return []preview.Field{{Name: "state", Value: "its settings cannot be read"}}
	}

	fields := append(d.Hook.ListFields(), preview.Field{Name: "set by", Value: d.SetBy})
	if d.Root {
		fields = append(fields, preview.Field{Name: "local addresses", Value: "allowed"})
	}
	return fields
}
