package logs

import (
	"kontiki/api"
	"kontiki/fsm"
)

// Query selects lines of a project's logs on one node.
type Query struct {
	Project    string
	Deployment string            // limits the query to one deployment, with its services; "" for all
	Service    string            // limits the query to one service; "" for all
	Run        string            // limits the query to one run of a job; "" for all
	Build      bool              // include the output of deployment steps
	Since      fsm.Time          // start time for streams that are not in After
	After      map[string]string // position of the last line already read, by stream
	Limit      int
}

// NodeLine is a log line with its position. Passing Stream and Place in Query.After resumes at the next line. Both
// are opaque values of at most 80 bytes that the node chooses.
type NodeLine struct {
	api.LogLine
	Stream, Place string
}
