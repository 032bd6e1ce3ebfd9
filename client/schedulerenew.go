package client

import (
	"context"
	"fmt"
)

// checkOwnSchedule keeps an operator of a roster from signing steps that she has never seen.
func (c *Conn) checkOwnSchedule(ctx context.Context, s Schedule) error {
	v, err := c.findOwnRoster(ctx)
	if v == nil || err != nil {
		return err
	}
	doc, err := s.signed.Open(c.trust)
	if err == nil && (v.CheckAuthor(doc.Claim) != nil || s.Signer != c.context.Operator) {
		err = fmt.Errorf("%s is not signed with one of your keys in the roster, so the overlord may have chosen its steps; "+
			"give them again with dominion schedule set", s.Name)
	}
	return err
}
