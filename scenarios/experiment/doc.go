// Package experiment turns an experiment file into a test plan, so that users can test their own deployment of
// nats-server without writing Go: their build, configuration, streams and application.
//
//	chaos.yaml ── Read ──> File ── Plan ──> plan ──> engine.Scenario
//
// # Format
//
// [File] and the types that it contains define the format through their struct tags. Workloads, faults, streams
// and consumers accept further keys, which come from the JSON tags of their definitions in other packages. Both
// [Read] and [Schema] derive the keys from these types by reflection.
//
// # Reading a file
//
// [Read] first decodes the YAML. It then runs stages that read the files that the experiment names, apply
// defaults, and validate the resulting plan. Mistakes are collected in [Problems] with their line numbers, so
// that the user sees many at once. Reading stops after the first stage that finds a mistake, so each stage can
// assume that the earlier ones succeeded.
//
// The plan is rebuilt from the File each time that it is needed, so building it must not modify the File. Code
// that passes a throwaway &Problems{} wants only a result, and leaves the reporting to another call.
//
// # Terms
//
//   - An entry is an item of a list in the file, such as 'faults' or 'script'. It can yield several steps.
//   - An object is a stream or consumer to create; a bucket is represented by its backing stream. (The Go type
//     named object is simply a JSON object.)
//   - An object file defines objects outside the experiment: output of the nats command, or resources for NACK,
//     the JetStream controller for Kubernetes.
//   - The default account is the account that the test clients use unless an entry names another.
//   - A note tells the user about something that is not a mistake, such as an ignored setting. See [File.Notes].
//   - A script is an exact sequence of client calls and faults, with the responses that the user expects. It
//     replaces the load, faults and checks of an ordinary experiment. See script.go.
package experiment
