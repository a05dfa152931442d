// Package history defines the history of a run: the clients' operations and deliveries, the state
// that nodes reported, the injected faults, and the traffic of the application under test.
//
// A [Recorder] writes the history during the run. Checkers later work from the [History] alone,
// which can be read without the harness. Histories written by earlier releases remain readable.
//
// Checkers rely on these conventions:
//
//   - Timestamps are nanoseconds on the history's clock, counted from the start of the run.
//   - An [Op] is exactly one attempt. A retry is a new Op.
//   - An [Outcome] claims only what is certain. [OK] took effect between invocation and completion,
//     [Failed] never takes effect, and [Unknown] may take effect at any later time, or never.
//
// Other facts, such as a [Change], a [Refusal] or the machine's [Stalls], are encoded as an [Event].
package history
