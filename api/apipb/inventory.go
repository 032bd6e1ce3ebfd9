package apipb

// The kinds of an InventoryNote.
const (
	InventoryUnknown = "unknown" // The answer says nothing of these machines.
	InventoryStale   = "stale"   // They are away or silent, and the answer is from their last report.
	InventoryRecent  = "recent"  // Their history begins later than the question.
)
