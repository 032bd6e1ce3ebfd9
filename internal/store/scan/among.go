package scan

import (
	"context"
	"slices"
	"strconv"
	"strings"
)

// MaxAmong is the number of keys that one statement of Among looks up.
const MaxAmong = 512

// Among returns the rows for distinct keys. query ends in a column, to which Among adds "IN (…)". The lists have few
// lengths, so that few statements are prepared.
func Among[T any](ctx context.Context, q Querier, scan func(Row) (T, error), query string, keys []string) ([]T, error) {
	var all []T
	for some := range slices.Chunk(keys, MaxAmong) {
		whole, args := AppendIn(query, some)
		found, err := All(ctx, q, scan, whole, args...)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// AppendIn completes a query, as Among does, for 1 to MaxAmong keys, and returns it with its arguments.
func AppendIn(query string, keys []string) (string, []any) {
	length := 1
	for length < len(keys) {
		length *= 8
	}

	args, places := make([]any, length), make([]string, length)
	for i := range args {
		args[i], places[i] = keys[i%len(keys)], "$"+strconv.Itoa(i+1)
	}
	return query + " IN (" + strings.Join(places, ",") + ")", args
}
