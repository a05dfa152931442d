package backup

import (
	"encoding/json"
	"os"
	"time"
)

// A restore adds a membership only together with its user or its room. If the restore is interrupted after it has
// created both, a rerun could not tell the memberships that are still missing from revoked ones. The restore therefore
// lists its grants in a file beside the backup before it creates anything, and deletes the file when it has finished.
//
// The file is optional, because the backup may be on a read-only disk. Without the file, a rerun leaves the remaining
// memberships out and reports them.

// pendingGrants is the content of that file.
type pendingGrants struct {
	Backup time.Time `json:"backup"` // when the backup was made, because another backup may get the same path
	Grants []grant   `json:"grants"`
}

func pendingGrantsPath(b *File) string { return b.Path + ".restoring-members" }

// readPendingGrants returns the grants of an interrupted restore of b.
func readPendingGrants(b *File) []grant {
	var pending pendingGrants
	content, err := os.ReadFile(pendingGrantsPath(b))
	if err != nil || json.Unmarshal(content, &pending) != nil || !pending.Backup.Equal(b.Created) {
		return nil
	}
	return pending.Grants
}

// writePendingGrants replaces the list of grants, or deletes the file if there are none.
func writePendingGrants(b *File, grants []grant) {
	if len(grants) == 0 {
		_ = os.Remove(pendingGrantsPath(b)) // usually there is no file
		return
	}
	if content, err := json.Marshal(pendingGrants{b.Created, grants}); err == nil {
		_ = os.WriteFile(pendingGrantsPath(b), content, 0o600) // optional, see above
	}
}
