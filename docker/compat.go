package docker

// ProjectLabel was renamed.
//
// Deprecated: use [LabelProject].
const ProjectLabel = LabelProject
