package deploy

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

// tailLines is the number of log lines shown for a failed container.
const tailLines = 10

// countedLines is the number of log lines that are searched for repetitions.
const countedLines = 1000

// ContainerTail returns the last log lines of a failed deployment's containers, with repetitions collapsed. Errors are
// ignored, because the cause of the failure is reported anyway.
func ContainerTail(ctx context.Context, c *client.Client, d fsm.Deployment) []string {
	filter := client.LogFilter{Deployment: d.ID, NoBuild: true}
	if i := slices.IndexFunc(d.Services, func(s fsm.ServiceStatus) bool { return s.Status == fsm.StatusFailed }); i >= 0 {
		filter.Deployment = d.Services[i].Deployment
	} else if !d.IsImage() || len(d.ServiceNames()) > 0 {
		return nil
	}
	var tail []string
	for {
		part, err := c.ProjectLogs(ctx, d.Project, filter)
		if err != nil {
			break
		}
		for _, line := range part.Lines {
			if !inLogTail(d.Failure, line.Line) {
				tail = append(tail, line.Node+"  "+line.Line)
			}
		}
		tail = tail[max(0, len(tail)-countedLines):]
		if filter.Cursor = part.Cursor; !part.More {
			break
		}
	}
	return cli.CollapsedTail(tail, tailLines)
}

// inLogTail reports whether line is already in the failure's log tail. After a failed health check, that tail includes
// the container's output.
func inLogTail(f *fsm.Failure, line string) bool {
	return f != nil && slices.ContainsFunc(f.LogTail, func(logged string) bool { return strings.HasSuffix(logged, "| "+line) })
}

// WriteFailure prints why a deployment failed: the phase, the cause, and the last lines of the step and container logs.
func WriteFailure(w io.Writer, id string, f *fsm.Failure, container []string) {
	at := string(f.Phase)
	if f.Node != "" {
		at += " on node " + f.Node
	}
	message := withoutOutput(f, strings.TrimSuffix(f.Message, " ("+f.Hint+")"))
	fmt.Fprintf(w, "failed in %s: %s\n", at, message)
	for _, cause := range f.Causes {
		if !strings.Contains(f.Message, strings.TrimSuffix(cause, "…")) { // skip causes that the message already contains; long ones end in "…"
			fmt.Fprintf(w, "  because: %s\n", cause)
		}
	}
	if len(f.LogTail) > 0 {
		fmt.Fprintln(w, "  last log lines:")
	}
	for _, line := range cli.Collapse(f.LogTail) {
		fmt.Fprintf(w, "    | %s\n", line)
	}
	if len(container) > 0 {
		fmt.Fprintln(w, "  last container log lines:")
	}
	for _, line := range container {
		fmt.Fprintf(w, "    | %s\n", line)
	}
	if f.Hint != "" {
		fmt.Fprintf(w, "  hint: %s\n", f.Hint)
	}
	fmt.Fprintf(w, "  full log: kontiki logs %s\n", id)
}

// withoutOutput removes the container's output from the end of a message, if the log tail shows it too.
func withoutOutput(f *fsm.Failure, message string) string {
	for at := range len(message) {
		output, found := strings.CutPrefix(message[at:], ": ")
		if found && !slices.ContainsFunc(strings.Split(output, "\n"), func(line string) bool { return !inLogTail(f, line) }) {
			return message[:at]
		}
	}
	return message
}
