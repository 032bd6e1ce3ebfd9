package apipb

// LevelHeader is the response header in which an overlord tells an operator the level of its status.
const LevelHeader = "Dominion-Level"
