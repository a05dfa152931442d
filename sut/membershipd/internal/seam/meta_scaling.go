package seam

import "encoding/json"

// ScaleDownCandidates returns the peer IDs among which the stream leader has yet to choose the replicas that stay after
// a scale-down. It returns nil if no such choice is pending.
func (a Assignment) ScaleDownCandidates() []string {
	var assignment struct {
		Group struct {
			Desired struct { // the server's desiredRaftGroup
				Peers     []string `json:"peers"`
				ScaleDown bool     `json:"scale_down"`
			} `json:"desired"`
		} `json:"group"`
	}
	entry := encodeUpdateStreamAssignment(a.sa) // one byte for the operation, followed by JSON
	if json.Unmarshal(entry[1:], &assignment) != nil || !assignment.Group.Desired.ScaleDown {
		return nil
	}
	return assignment.Group.Desired.Peers
}
