package storage

import "sync"

var ReadMembers = (*Storage).readMembers

func (k *Storage) GroupsLock() *sync.Mutex { return &k.Groups.reading }
