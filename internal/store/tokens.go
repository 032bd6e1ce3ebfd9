package store

import (
	"context"

	"dominion/internal/store/column"
	"dominion/internal/store/meta"
	"dominion/internal/store/scan"
	"dominion/internal/wire/enrol"
)

var tokenColumns = column.List[enrol.Token](func(t *enrol.Token) []column.Column {
	return []column.Column{
		column.Of("id", &t.ID),
		column.Of("hash", column.Hash(&t.Hash)),
		column.Of("pattern", &t.Name),
		column.Of("role", (*string)(&t.Role)),
		column.Of("uses", &t.Uses),
		column.Of("used", &t.Used),
		column.Of("expires_ms", column.Time(&t.Expires)),
		column.Of("replaces", column.Flag(&t.Replace)),
		column.Of("networks", column.Networks(&t.Networks)),
		column.Of("created_by", &t.CreatedBy),
		column.Of("created_ms", column.Time(&t.Created)),
		column.Of("labels", labelsField{&t.Labels}),
	}
})

// metaTokenTeams holds the teams of the login that made a token, if it had any.
var metaTokenTeams = meta.NewFamily[[]string]("token_teams/", meta.JSON, meta.Fail)

// TokenTeams returns the teams of the login that made a token.
func (r *Reader) TokenTeams(ctx context.Context, id string) (teams []string, found bool, err error) {
	return metaTokenTeams.At(id).Get(ctx, r)
}

// PutToken stores a token, replacing any with the same id.
func (tx *Tx) PutToken(ctx context.Context, t enrol.Token) error {
	if len(t.Teams) > 0 {
		if err := metaTokenTeams.At(t.ID).Set(ctx, tx, t.Teams); err != nil {
			return err
		}
	}
	return tx.upsert(ctx, "tokens", "id", tokenColumns(&t))
}

// DeleteToken removes a token. A missing one is no error.
func (tx *Tx) DeleteToken(ctx context.Context, id string) error {
	if err := metaTokenTeams.At(id).Delete(ctx, tx); err != nil {
		return err
	}
	return tx.exec(ctx, "DELETE FROM tokens WHERE id = $1", id)
}

// Token returns one token.
func (r *Reader) Token(ctx context.Context, id string) (enrol.Token, error) {
	return scan.One(ctx, r.q, tokenColumns.Scan, "token "+id, tokenColumns.Selection()+" FROM tokens WHERE id = $1", id)
}

// Tokens returns every token, the oldest first.
func (r *Reader) Tokens(ctx context.Context) ([]enrol.Token, error) {
	return scan.All(ctx, r.q, tokenColumns.Scan, tokenColumns.Selection()+" FROM tokens ORDER BY created_ms, id")
}
