package history

// StageBystand was renamed.
//
// Deprecated: use [StageOthers].
const StageBystand = StageOthers
