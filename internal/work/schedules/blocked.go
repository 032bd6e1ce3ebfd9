package schedules

// Blocked is the state that the overlord shows for an active schedule that its policy or the roster stops on all its
// machines.
const Blocked = "blocked"

// Paused is the state of a schedule that an operator has withdrawn from its machines for a while.
const Paused = "paused"
