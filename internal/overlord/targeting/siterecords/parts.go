package siterecords

import (
	"encoding/json"
	"slices"

	"dominion/call"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/wire/session"
)

const (
	partBytes = 256 << 10 // In base64, a part stays below call.MaxArgs.
	maxText   = 2 * directory.MaxCopy
)

// cutPart returns the part of a text that begins at an offset.
func cutPart(text []byte, offset int) session.Part {
	offset = min(max(offset, 0), len(text))
	return session.Part{Offset: offset, Total: len(text), Data: text[offset:min(offset+partBytes, len(text))]}
}

// appendPart adds a part from outside to the earlier ones. The first part begins the text anew.
func appendPart(text []byte, p session.Part) (_ []byte, isWhole bool, _ error) {
	if p.Offset == 0 {
		text = nil
	}
	end := len(text) + len(p.Data)
	isShort := end < p.Total && len(p.Data) < partBytes // It would allow endless parts.
	fits := p.Offset == len(text) && end <= p.Total
	if !fits || isShort || p.Total > maxText {
		return nil, false, call.Errorf(call.Invalid, "the parts of the labels and groups are inconsistent, or too large")
	}
	return append(text, p.Data...), end == p.Total, nil
}

// fetchParts asks for a text part by part, and decodes it. It returns nil if the text is empty.
func fetchParts(ask func(offset int, into *session.Part) error) (records *directory.Records, err error) {
	var text []byte
	for isWhole := false; !isWhole; {
		var part session.Part
		if err := ask(len(text), &part); err != nil {
			return nil, err
		}
		if part.Offset != len(text) {
			return nil, call.Errorf(call.Invalid, "the labels and groups have changed during the transfer")
		}
		if text, isWhole, err = appendPart(text, part); err != nil {
			return nil, err
		}
	}
	if len(text) == 0 {
		return nil, nil
	}
	err = json.Unmarshal(text, &records)
	return records, err
}

// encodePart answers a question of fetchParts. records may be nil.
func encodePart(records *directory.Records, offset int) (session.Part, error) {
	if records == nil {
		return session.Part{}, nil
	}
	text, err := json.Marshal(records)
	return cutPart(text, offset), err
}

// selectValidNames bounds the names of overlords that come from outside.
func selectValidNames(names []string) []string {
	const most = 1000
	return slices.DeleteFunc(names[:min(len(names), most)], func(name string) bool {
		parsed, err := call.ParseName(name)
		return err != nil || parsed != name
	})
}
