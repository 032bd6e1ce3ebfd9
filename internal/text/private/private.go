// Package private keeps the arguments of a private order out of error texts.
package private

import (
	"errors"
	"regexp"
	"strings"

	"dominion/call"
	"dominion/internal/text/errtext"
)

// neutral matches the parts of an error that cannot come from an order's arguments.
const neutral = `^(exit \d+|killed by \w+)$|no such file or directory|permission denied|no space left on device|` +
	`read-only file system|^` + errtext.StillWaited + `job \S+ of [^\s;]+`

// Error replaces the text of err if the salt marks a private order. The text may quote an
// argument, and audit logs keep it for good. The code stays.
func Error(salt []byte, err error) error {
	if err == nil || !call.Private(salt) {
		return err
	}
	e, ok := errors.AsType[*call.Error](err)
	if !ok {
		e = call.Errorf(call.Internal, "%v", err)
	}
	kept := regexp.MustCompile(neutral).FindString(e.Detail)
	if kept == e.Detail {
		return e
	}
	return &call.Error{Code: e.Code, Detail: strings.TrimSpace(kept + " (--private withholds the details)")}
}
