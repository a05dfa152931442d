package mark

import "path/filepath"

// MaxGroup is the most that group commit appends to a block between two syncs, in bytes. It may only grow.
const MaxGroup = 1 << 20

// GroupingFile is empty, and exists while a stream syncs several messages at once. A power failure can then
// leave a gap before intact records, up to [MaxGroup] bytes from the end of the last block.
func GroupingFile(streamDir string) string { return filepath.Join(streamDir, "grouping") }
