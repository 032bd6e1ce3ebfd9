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
		length := 1
		for length < len(some) {
			length *= 8
		}

		args, places := make([]any, length), make([]string, length)
		for i := range args {
			args[i], places[i] = some[i%len(some)], "$"+strconv.Itoa(i+1)
		}
		found, err := All(ctx, q, scan, query+" IN ("+strings.Join(places, ",")+")", args...)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}
