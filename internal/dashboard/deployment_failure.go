package dashboard

import (
	"regexp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

var (
	// deploymentIDPattern matches a deployment ID in a message, which is redundant on that deployment's page.
	deploymentIDPattern = regexp.MustCompile(` \(deployment [0-9A-Z]{26}\)`)
	// healthCheckPrefix matches the prefix of a failed health check's message. The prefix only repeats the name of the
	// phase.
	healthCheckPrefix = regexp.MustCompile(`^(?i:health check [^:]*: )+`)
	// errorLine matches the line in which common runtimes report why a program exited.
	errorLine = regexp.MustCompile(`^(?i:[\w.]*(?:error|exception)|fatal(?: error)?|panic): +\S`)
)

// summarize describes a failure in one sentence. It removes the leading operation names from the failure's message, and
// any trailing program output, which the page shows separately. If that output contains the program's own error
// message, it is included in the sentence.
func summarize(f *fsm.Failure) string {
	var printed []string
	for _, line := range f.LogTail {
		if text, ok := strings.CutPrefix(line, "| "); ok {
			printed = append(printed, strings.TrimSpace(text))
		}
	}
	plain := func(message string) string {
		first, _, _ := strings.Cut(strings.TrimSuffix(message, " ("+f.Hint+")"), "\n")
		return deploymentIDPattern.ReplaceAllString(withoutOutput(first, printed), "")
	}
	text := plain(f.Message)
	if len(f.Causes) > 0 {
		if cause := plain(f.Causes[len(f.Causes)-1]); cause != "" && strings.HasSuffix(text, ": "+cause) {
			text = cause
		}
	}
	text = healthCheckPrefix.ReplaceAllString(text, "")
	for _, line := range slices.Backward(printed) {
		if line, _ = sanitize(line); errorLine.MatchString(line) {
			if !strings.Contains(text, line) {
				text += ": " + errs.ClipTo(line, 300)
			}
			break
		}
	}
	return sentence(text)
}

// withoutOutput removes a printed line from the end of a message. The line may contain ": " itself.
func withoutOutput(message string, printed []string) string {
	message = strings.TrimSpace(message)
	shortest := message
	for _, line := range printed {
		if before, ok := strings.CutSuffix(message, ": "+line); ok && len(before) < len(shortest) {
			shortest = before
		}
	}
	return shortest
}

// failure describes a failure, the most useful information first.
type failure struct {
	*fsm.Failure
	Text    string
	Output  []string // last lines of the failed program's output
	Service string   // "" if no single service failed
}

func failureOf(f *fsm.Failure, services []serviceProgress) *failure {
	out := &failure{Failure: f, Text: summarize(f), Output: output(f.LogTail)}
	if i := slices.IndexFunc(services, func(s serviceProgress) bool { return s.Child.Failure != nil }); i >= 0 {
		out.Service = services[i].Name
	}
	if lines := strings.Split(strings.TrimSuffix(f.Message, " ("+f.Hint+")"), "\n"); len(lines) > 1 && f.Code == errs.Invalid { // a validation error lists one problem per line, so show it as output
		out.Output = lines
	}
	return out
}

// output extracts a program's output from the log of the step that ran it. If the program printed nothing, it returns
// the step's own log, unless that log contains only the start message.
func output(log []string) []string {
	var out []string
	for _, line := range log {
		if text, of := strings.CutPrefix(line, "| "); of {
			text, _ = sanitize(text)
			out = append(out, text)
		}
	}
	if out == nil && (len(log) != 1 || !strings.HasPrefix(log[0], "started ")) {
		return log
	}
	return out
}
