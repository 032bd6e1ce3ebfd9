package apipb

// LevelHeader is the response header in which an overlord tells an operator the level of its status.
const LevelHeader = "Dominion-Level"

// FlatHeader is the response header that is "1" if an overlord has no sub-overlords.
const FlatHeader = "Dominion-Flat"

// UnconfirmedHeader is the response header that names the sites which have not confirmed a request's change. The change
// is in force everywhere else.
const UnconfirmedHeader = "Dominion-Unconfirmed"
