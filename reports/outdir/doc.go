// Package outdir keeps the books of an output folder, which several runs can share:
//
//	proofs/
//	  node-kill/, cold-start/, ...         the newest bundle of each scenario
//	  index.json, index.html, summary.md   the summary of the newest run; see [WriteIndex]
//	  chaos-journal.jsonl                  every attempt at a scenario; see [RecordAttempt] and [Attempts]
//	  .runs/1/, .runs/2/, ...              the record of each run, and its replaced bundles; see [Run]
//
// A run calls [Run.Begin], then [RecordAttempt] for each scenario, and finally [WriteIndex]. [Run.Reopen] resumes an
// interrupted run, and [Join] combines the folders of a sharded run. The deploy gate reads the runs and the attempts to
// choose the bundles that it checks.
package outdir
