package fence

import (
	"fmt"
	"regexp"
	"strconv"
	"time"
)

// A Stage says how far a stream has come in a move or a restore. The stream is fenced in every stage except Serving.
type Stage string

// The stages of a move, and those of a restore.
const (
	Serving  Stage = ""         // no stamp
	Leaving  Stage = "leaving"  // at the source, before the commit
	Left     Stage = "left"     // at the source, after the commit
	Arriving Stage = "arriving" // at the target, until it is opened

	Restoring Stage = "restoring" // uploaded from a backup, and not yet opened
	Replacing Stage = "replacing" // about to be deleted by restore --replace
)

// MovePrefix is the subject prefix of a stream that a move has fenced.
const MovePrefix = "_MOVE."

// IsRestore reports whether the stage belongs to a restore.
func (s Stage) IsRestore() bool { return s == Restoring || s == Replacing }

// command returns the membershipd command that sets this stage.
func (s Stage) command() string {
	if s.IsRestore() {
		return "restore"
	}
	return "move"
}

// Prefix returns the subject prefix of a stream in this stage. The two stages of a restore need different prefixes,
// because an uploaded stream may have the subjects of another stream that is yet to be replaced.
func (s Stage) Prefix() string {
	switch s {
	case Serving:
		return ""
	case Restoring:
		return "_RESTORE.NEW."
	case Replacing:
		return "_RESTORE.OLD."
	default:
		return MovePrefix
	}
}

// A Stamp records who fenced a stream, and why. It is appended to the stream's description, because nats-server has no
// stream metadata before 2.10. The zero Stamp means that there is no fence.
type Stamp struct {
	Stage Stage
	RunID string    // identifies the run that set the fence
	Since time.Time // when the move set its first fence, or the restore began
	// LastUploadedSeq is the last sequence in a restore's upload, or 0 in other stamps. Timestamps could not tell later
	// messages from uploaded ones, because a mirror keeps its origin's timestamps.
	LastUploadedSeq uint64
	// Sender identifies the server process that sent an arriving copy, if that is known. A rerun of the move needs it to
	// tell a client's deletions at the source from messages that the source lost in a restart.
	Sender string
	// Frozen asks membershipd to refuse clients' changes to the stream. Only the stamps of 0.8.0 and earlier lack it.
	// Those commands do not send [Header], and so could not lift a fence that the daemon enforces.
	Frozen bool
}

// MetadataKey is the key of the stream metadata that holds a restore's stamp if the description has no room for it.
const MetadataKey = "membershipd.restore"

// stampPattern matches a description that ends with the output of [Stamp.String]. Its groups are the original
// description, the stage, the run ID, the time, and optionally the last uploaded sequence, the sender and frozenMark.
var stampPattern = regexp.MustCompile(`(?s)^(.*)\[(leaving|left|arriving|restoring|replacing): ` +
	`membershipd (?:move|restore) (\w+) at (\S+)(?: up to (\d+))?(?: from (\w+))?(` + frozenMark + `)?\]$`)

const frozenMark = " and frozen"

// String returns the stamp as it appears in a description.
func (s Stamp) String() string {
	if s.Stage == Serving {
		return ""
	}
	details := ""
	if s.LastUploadedSeq > 0 {
		details = fmt.Sprint(" up to ", s.LastUploadedSeq)
	}
	if s.Sender != "" {
		details += " from " + s.Sender
	}
	if s.Frozen {
		details += frozenMark
	}
	return fmt.Sprintf("[%s: membershipd %s %s at %s%s]", s.Stage, s.Stage.command(), s.RunID,
		s.Since.UTC().Format("2006-01-02T15:04:05.000Z"), details)
}

// CutStamp returns a stream's description without its stamp, and the stamp. It prefers a restore's stamp in the
// stream's metadata.
func CutStamp(description string, metadata map[string]string) (string, Stamp) {
	if _, stamp := cutStamp(metadata[MetadataKey]); stamp.Stage.IsRestore() {
		return description, stamp
	}
	return cutStamp(description)
}

func cutStamp(text string) (string, Stamp) {
	m := stampPattern.FindStringSubmatch(text)
	if m == nil {
		return text, Stamp{}
	}
	original, stage, runID, sinceText, uploadedText := m[1], m[2], m[3], m[4], m[5]
	since, _ := time.Parse(time.RFC3339, sinceText)        // only used to report the duration of the pause
	uploaded, _ := strconv.ParseUint(uploadedText, 10, 64) // 0 if it is absent
	return original, Stamp{Stage: Stage(stage), RunID: runID, Since: since, LastUploadedSeq: uploaded,
		Sender: m[6], Frozen: m[7] != ""}
}
