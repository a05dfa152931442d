package check

import (
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// TargetAudit is the audit trail of the control plane. Item.Key is the target and the name of what
// was changed, such as "control/settings/a"; Item.Value is an [AuditRecord].
const TargetAudit = "control/audit"

// AuditRecord is what the trail says of one change.
type AuditRecord struct {
	Revision uint64 `json:"revision"`
	What     string `json:"what"` // such as "settings.put"
	Who      string `json:"who"`  // public nkey
}

// Audited compares the confirmed changes of one kind of record with the audit trail. Each must be
// there once, with its author, and there must be no others. Only names that clients wrote are
// judged.
type Audited struct {
	Target     string `json:"target"`                              // as in Op.Target, such as "control/settings"
	MinChanges int    `json:"min_changes,omitempty" sparse:"true"` // fewer confirmed ones are Inconclusive; 0 means 1
}

// Name implements Checker.
func (Audited) Name() string { return "audited" }

func (c Audited) judge(h *history.History) (judgement, error) {
	rb, err := drained(h, TargetAudit)
	if err != nil {
		return judgement{}, err
	}
	missing := newViolation(CodeAckedMissing, promiseAudit,
		"confirmed {change|changes} of %s {is|are} not in the audit trail", c.Target)
	never := newViolation(CodeNeverSent, promiseAudit,
		"{record|records} of the audit trail {is|are} about changes of %s that no client made", c.Target)
	twice := newViolation(CodeDuplicated, promiseAudit,
		"{change|changes} of %s {is|are} in the audit trail twice", c.Target)
	wrong := newViolation(CodeWrongValue, promiseAudit,
		"{record|records} of the audit trail {names|name} no author, or another kind of change")
	type change struct {
		key      string
		revision uint64
	}
	confirmed, unsure, recorded := map[change]bool{}, map[string]bool{}, map[change]bool{}
	written := map[string]bool{}
	for op := range operations(h, c.Target, writes...) {
		if op.Outcome == history.Failed {
			continue
		}
		key := c.Target + "/" + op.Key
		written[key] = true
		unsure[key] = unsure[key] || op.Outcome == history.Unknown
		if wrote(op) {
			confirmed[change{key, op.Seq}] = true
		}
	}
	at := atTime(rb.drain.At)
	kind := c.Target[strings.LastIndex(c.Target, "/")+1:] + "."
	if c.Target == TargetMembers {
		kind = "rooms."
	}
	for _, it := range rb.items {
		if !written[it.Key] {
			continue
		}
		r, err := decodeAudit(it.Value)
		if err != nil {
			return judgement{}, err
		}
		ch := change{it.Key, r.Revision}
		switch {
		case recorded[ch]:
			twice.add(at, "%s at revision %d is there again, at %d", it.Key, r.Revision, it.Seq)
		case !confirmed[ch] && !unsure[it.Key]:
			never.add(at, "%s at revision %d (%s)", it.Key, r.Revision, r.What)
		case r.Who == "" || !strings.HasPrefix(r.What, kind):
			wrong.add(at, "%s at revision %d: %q by %q", it.Key, r.Revision, r.What, r.Who)
		}
		recorded[ch] = true
	}
	for op := range operations(h, c.Target, writes...) {
		if !wrote(op) {
			continue
		}
		missing.total++ // more than len(confirmed) if a faulty cluster has used a revision twice
		if !recorded[change{c.Target + "/" + op.Key, op.Seq}] {
			missing.add(atOps(op), "%s at revision %d", op.Key, op.Seq)
		}
	}
	return judgement{
		figures: []Figure{
			count("changes", len(confirmed)), count("recorded", len(recorded)), count("records", len(rb.items)),
		},
		violations: []*violation{missing, never, twice, wrong},
		whyInconclusive: tooFew(CodeTooFewOps, len(confirmed), max(c.MinChanges, 1), "changes of %s were confirmed",
			c.Target),
		passReason: text.Sprintf("The audit trail has {the|all} %d confirmed {change|changes} of %s: each once, with its "+
			"author.",
			len(confirmed), c.Target),
	}, nil
}

// wrote reports whether a change was confirmed, and made a revision of its own.
func wrote(op *history.Op) bool { return op.Outcome == history.OK && !op.Dup && op.Seq > 0 }

func decodeAudit(value string) (r AuditRecord, err error) {
	if history.DecodeJSON([]byte(value), &r) != nil {
		return r, inconclusive(CodeBadRecord, "%q is no record of the audit trail.", value)
	}
	return r, nil
}

func (c Audited) corruptions() []Corruption {
	const needs = "a recorded change"
	return []Corruption{
		{"drop-record", Fail, CodeAckedMissing, needs, func(h *history.History, rng *rand.Rand) string {
			it, ok := removeItem(h, rng, c.isConfirmed(h))
			if !ok {
				return ""
			}
			return "removed a record of " + it.Key
		}},
		{"record-twice", Fail, CodeDuplicated, needs, func(h *history.History, rng *rand.Rand) string {
			i := pick(rng, h.Items, c.isConfirmed(h))
			if i < 0 {
				return ""
			}
			return "repeated a record of " + appendItem(h, TargetAudit, h.Items[i]).Key
		}},
		{"forget-author", Fail, CodeWrongValue, needs, func(h *history.History, rng *rand.Rand) string {
			return change(rng, &h.Items, c.isConfirmed(h), func(it *history.Item) string {
				r, _ := decodeAudit(it.Value) // the checker has passed on it
				r.Who = ""
				it.Value = Encode(r)
				return "removed the author from a record of " + it.Key
			})
		}},
	}
}

// isConfirmed selects the records of confirmed changes.
func (c Audited) isConfirmed(h *history.History) func(it *history.Item) bool {
	confirmed := map[string][]uint64{}
	for op := range operations(h, c.Target, writes...) {
		if wrote(op) {
			confirmed[c.Target+"/"+op.Key] = append(confirmed[c.Target+"/"+op.Key], op.Seq)
		}
	}
	return func(it *history.Item) bool {
		if it.Target != TargetAudit {
			return false
		}
		r, err := decodeAudit(it.Value)
		return err == nil && slices.Contains(confirmed[it.Key], r.Revision)
	}
}
