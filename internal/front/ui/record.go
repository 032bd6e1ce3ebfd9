package ui

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"dominion/internal/front/document"
	"dominion/internal/text/phrase"
)

// RecordWords returns what a list says about a record, after its actor, action and subject. They are not escaped.
func RecordWords(d document.Record) (words []string) {
	switch {
	case d.Problem != "":
		words = append(words, "DAMAGED: "+d.Problem)
	case d.Order != nil && d.Order.Reach != "": // the order was delegated through this overlord
		words = append(words, fmt.Sprintf("to %s of %d machines", d.Order.Reach, d.Order.Machines))
	case d.Order != nil:
		words = append(words, d.Order.Method+" on "+d.Order.Names)
	case d.Results != nil:
		words = append(words, strings.TrimSuffix(d.Results.Names+" "+d.Results.Status+": "+d.Results.Reason, ": "))
	}
	if d.Detail != "" && (d.Order == nil || d.Detail != d.Order.Method) {
		words = append(words, d.Detail)
	}
	if text := recordArguments(d); text != "" {
		words = append(words, text)
	}
	return words
}

// RecordTable returns the fields of a record, each with its name.
func RecordTable(d document.Record) Table {
	t := Table{{"index", fmt.Sprint(d.Index)}}
	add := func(name, value string) {
		if value != "" {
			t = append(t, []string{name, value})
		}
	}
	if d.Time != nil {
		add("time", d.Time.Format(time.RFC3339Nano))
	}
	add("actor", d.Actor)
	add("address", d.Address)
	add("action", d.Action)
	add("subject", d.Subject)
	add("detail", d.Detail)
	add("problem", d.Problem)
	if o := d.Order; o != nil {
		add("job", o.Job)
		add("method", o.Method)
		add("line", d.Line)
		add("comment", d.Comment)
		if d.Redacted > 0 {
			add("line", recordArguments(d))
		}
		add("starts", phrase.StampOf(o.Starts))
		add("machines", fmt.Sprintf("%s (%d)", cmp.Or(o.Names, "as in the job's first record"), o.Machines))
		add("unknown", o.Unknown)
		add("to reach", o.Reach)
		add("issued", o.IssuedAt.Format(time.RFC3339))
		add("expires", o.Expiry.Format(time.RFC3339))
		add("arguments", o.ArgsDigest)
	}
	if r := d.Results; r != nil {
		add("job", r.Job)
		add("machines", r.Names)
		add("status", r.Status)
		add("reason", r.Reason)
		add("output", r.Output)
		add("stored", r.Stored)
	}
	if p := d.Pruned; p != nil {
		add("jobs", strings.Join(p.Jobs, " "))
		if p.Until != nil {
			add("until", p.Until.Format(time.RFC3339Nano))
		}
	}
	add("digest", d.Digest)
	add("leaf hash", d.LeafHash)
	if p := d.Proof; p != nil {
		for _, hash := range p.Hashes {
			add("proof", hash)
		}
		add("root", p.Root)
		add("checkpoint", fmt.Sprintf("%d records of log %s; the signature and the proof are valid", p.Size, p.LogID))
	}
	return t
}

// recordArguments returns the text that a list shows after an order.
func recordArguments(d document.Record) string {
	switch {
	case d.Order == nil:
		return ""
	case d.Redacted > 0:
		return fmt.Sprintf("(removed by record %d)", d.Redacted)
	case d.Order.Reach != "":
		return Commented(d.Line, d.Comment)
	}
	return Commented(document.JobSummary{Method: d.Order.Method, Line: d.Line, Digest: d.Order.ArgsDigest}.Arguments(), d.Comment)
}

// Commented appends the comment of an order to its text.
func Commented(text, comment string) string {
	if comment == "" {
		return text
	}
	return strings.TrimSpace(text + "  # " + comment)
}

// RecordLine returns a record as one line of a list.
func RecordLine(d document.Record) string {
	if d.Removed > 0 {
		return fmt.Sprintf("%6d  to %d: content removed, as documented by a later record", d.Index, d.Index+d.Removed-1)
	}
	words := []string{fmt.Sprintf("%6d", d.Index), phrase.StampOf(d.Time), d.Actor, d.Action, d.Subject}
	words = append(words, RecordWords(d)...)
	for i, w := range words {
		words[i] = EscapeLine(w)
	}
	return strings.Join(words, "  ")
}
