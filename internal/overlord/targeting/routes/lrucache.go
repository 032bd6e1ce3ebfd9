package routes

import (
	"sync"
)

// maxCached is the size of each cache. Most orders go to the same machines as one of the last few.
const maxCached = 4

// lruCache is an LRU cache with maxCached entries, the newest last. The zero value is ready.
type lruCache[K comparable, V any] struct {
	mu   sync.Mutex
	kept []outcome[K, V]
}

type outcome[K comparable, V any] struct {
	key   K
	value V
}

func (r *lruCache[K, V]) find(key K) (value V, found bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, o := range r.kept {
		if o.key == key {
			r.kept = append(append(r.kept[:i], r.kept[i+1:]...), o)
			return o.value, true
		}
	}
	return value, false
}

func (r *lruCache[K, V]) add(key K, value V) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.kept) == maxCached {
		r.kept = append(r.kept[:0], r.kept[1:]...)
	}
	r.kept = append(r.kept, outcome[K, V]{key, value})
}
