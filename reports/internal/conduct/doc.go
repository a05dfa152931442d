// Package conduct finds common mistakes of NATS applications in their recorded traffic, such as
// retrying a publish without a Nats-Msg-Id, or acking a message before its work is done. [New]
// indexes a history, and the methods of [Run] are the checks. check.Application turns their reports
// into verdicts.
//
// # Problem
//
// The application is a black box, and its traffic does not show what it intended. Two equal messages
// may be a faulty retry or two heartbeats. A consumer that stops may have given up or be finished.
// The history may also end while a correct application is still recovering from a fault.
//
// # Approach
//
// Each check looks for a pattern, and then for innocent explanations. If none fits, the finding is
// proven and fails the claim. If the history cannot decide, the finding is only a warning. Several checks first learn
// how the application normally behaves, for example whether it repeats messages on purpose.
//
// # Terms
//
//   - A record is one [history.Traffic]. The tap is the proxy that records the traffic.
//   - An instance is one replica of the application. A process is one execution of an instance.
//   - A driver sends requests to the application, each of which may have a unique request value. A
//     verify command is the user's command that prints the values that had their effect.
//   - A rule ([history.Rule]) says that each cause message leads to an effect message with the same
//     key. A worker is an instance that turns causes into effects.
//   - A publish is confirmed if it succeeded and no fault dropped its ack.
//   - A delivery is settled by an ack or a term that no fault dropped.
//   - A reader is a subscription, a queue group, a consumer or a watcher.
//   - A subject family is a subject with its IDs replaced by "*" ([history.Traffic.Family]).
//   - The read-back is the final read of a whole stream.
//   - An unstable period is a fault and the following [semantics.AppAftermath].
//   - The grace period is the uninterrupted fault-free time that the application gets to recover.
//
// Times are nanoseconds on the history's clock.
//
// # Soundness
//
// The checks prefer missing a mistake to failing a correct application. A new check should follow
// the same principles:
//
//   - Something that has not happened, such as a retry, counts as missing only after the grace
//     period, or once the process has exited by itself.
//   - A publish with an unknown outcome is neither stored nor lost, until a delivery or a complete
//     read-back decides it.
//   - An ack that the tap forwarded may still have come too late for the client.
//   - A history that was truncated at [history.MaxTraffic] does not show how the run ended.
//
// The checks assume that all of the application's NATS traffic passes the tap, that the history has
// every fault, and that equal digests mean equal content. Most use the last recorded configuration
// of a stream or consumer for the whole run. "Proven" is relative to these assumptions and to
// heuristics such as subject families and the thresholds slowAckThreshold and minOccurrences.
//
// # What is not checked
//
// Payloads are known only by their digests, keys and request values, so the checks cannot tell
// whether a result is correct. Effects outside NATS are visible only through verify commands. Whether
// the servers keep their guarantees is checked with packages ledger and model.
package conduct
