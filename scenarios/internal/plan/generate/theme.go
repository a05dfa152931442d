package generate

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strings"
)

// This file picks related features for a random run of the explorer. A feature is a JetStream option or a kind of
// operation that the run's clients may use. Features that are picked independently seldom touch the same server state,
// so a theme picks them from one group instead.

// featureGroups groups the features by the server state that they touch. A feature may be in several groups. The group
// names are only documentation, and features is a space-separated list of [Feature] names.
var featureGroups = []struct{ name, features string }{
	{"blocks", `blocks prefill bulk compression first_seq purge purge_keep delete_msg delete_ahead rollup max_msgs
		max_bytes max_age max_msgs_per_subject persist_async edit seal snapshot restore churn`},
	{"index of subjects", `many_subjects max_msgs_per_subject discard_new_per_subject rollup purge purge_keep delete_msg kv
		objects subject_transform subjects expected_subject expected_filter allow_direct direct_batch filter_subject
		filter_subjects deliver_policy blocks memory churn`},
	{"timers", `max_age msg_ttl delete_markers kv_ttl schedules schedule_repeats rollup purge max_msgs_per_subject edit
		stepdown memory`},
	{"proposals", `msg_id duplicate_window expected expected_msg_id expected_subject expected_filter bursts discard_new
		discard_new_per_subject max_msg_size atomic atomic_conditions atomic_broken atomic_eob atomic_large batched counter
		no_ack trace stepdown scale interest workqueue`},
	{"peers", `scale move peer_remove stepdown meta_stepdown replicas placement memory prefill bulk bursts restore purge
		consumers consumer_scale consumer_evacuate consumer_replicas consumer_step_down mem_storage`},
	{"assignments", `delete_stream recreate edit restore invalid lists many_streams meta_stepdown metadata deny monitoring
		scale consumer_delete consumer_recreate consumer_update consumer_invalid consumer_metadata max_consumers
		consumer_limits ephemeral inactive_threshold`},
	{"pending acks", `ack_all ack_none ack_flow_control max_deliver backoff max_ack_pending no_answer nak term purge
		delete_msg consumer_reset consumer_update consumer_step_down consumer_scale mem_storage interest workqueue`},
	{"interest", `interest workqueue filter_subject filter_subjects consumer_refilter consumer_delete consumer_recreate
		ack_all ack_none max_deliver term no_answer consumed_origin discard_new edit scale stepdown`},
	{"deliveries", `pull_limits pull_max_bytes overflow pinned_client prioritized push deliver_group flow_control pause
		headers_only replay_original deliver_policy max_ack_pending no_answer consumer_step_down`},
	{"copies", `mirror sources source_filter source_transforms source_start sparse_mirror source_edits late_copies
		consumed_origin counter_sources republish purge delete_msg recreate first_seq msg_ttl msg_id stepdown scale`},
	{"subscriptions", `core queue_groups imports republish push deliver_group`},
}

// tightLimits are the stream limits that most runs reach if the feature is enabled.
var tightLimits = []string{"max_msgs", "max_bytes", "max_age", "max_msgs_per_subject"}

// PickRelatedFeatures picks the features for a run that concentrates on the feature lead. The result starts with lead,
// followed by features that touch the same server state, and often by a tight limit and "collisions", which makes
// several clients work on one object at the same instant. The features from the group exist in the given nats-server
// version.
//
// Half of the themes take up to four other features from one of lead's groups. The rest take half of the group,
// because otherwise any three given features would hardly ever be enabled together.
func PickRelatedFeatures(rng *rand.Rand, lead, version string) []string {
	var groups [][]string
	for _, s := range featureGroups {
		// "collisions" is in no group, and goes with all of them.
		if group := strings.Fields(s.features); slices.Contains(group, lead) || lead == "collisions" {
			groups = append(groups, group)
		}
	}
	group := pick(rng, groups)
	names := []string{lead}
	all := Features()
	few, halfOfGroup := 2+rng.IntN(4), len(group)/2+1
	size := pick(rng, []int{few, halfOfGroup}) // including lead
	for _, i := range rng.Perm(len(all)) {
		f := all[i]
		eligible := len(names) < size && f.Name != lead && f.SupportedBy(version) && slices.Contains(group, f.Name)
		// A weight below 1 marks a feature that is meant to be rare, and it stays rare in a theme.
		if eligible && rng.Float64() < cmp.Or(f.Weight, 1) {
			names = append(names, f.Name)
		}
	}
	for _, extra := range [][]string{tightLimits, {"collisions"}} {
		has := slices.ContainsFunc(names, func(name string) bool { return slices.Contains(extra, name) })
		if !has && rng.IntN(2) == 0 {
			names = append(names, pick(rng, extra))
		}
	}
	return names
}
