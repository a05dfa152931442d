package access

// FormerLevels maps rooms to the levels that were granted to a deleted user, who had the given generation. Deleting a
// user leaves the membership records in place, and they only stop applying. The result omits rooms that were deleted,
// even if a new room has the same name.
func (x *Index) FormerLevels(userName string, generation uint64) map[string]string {
	x.mu.RLock()
	defer x.mu.RUnlock()
	levels := map[string]string{}
	for roomName, g := range x.rights[userName] {
		if r := x.rooms[roomName]; r != nil && g.room == r.Generation && g.user == generation {
			levels[roomName] = g.level
		}
	}
	return levels
}
