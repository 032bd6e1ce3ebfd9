package site

import (
	"context"
	"errors"
)

func (*Set) listen(context.Context, chan<- struct{}) error { return errors.ErrUnsupported }
