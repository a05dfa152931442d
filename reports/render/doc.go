// Package render presents proofs to people and to CI systems. It decides no verdict and writes no file.
//
//   - One scenario: [ReportHTML], [JUnitXML] and [EventLines], which are stored in its bundle.
//   - A run of several scenarios: [IndexPage] and [IndexSummary]; on a terminal, [PrintTable], [PrintHeadline] and
//     [PrintFamilies].
//   - Several builds: [Matrix].
//
// Verification renders a bundle's files again and compares them byte for byte, so their content must depend on nothing
// but the bundle.
package render
