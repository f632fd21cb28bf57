package cli

import (
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/internal/config"
	"kontiki/internal/config/contexts"
)

// devPollInterval is the polling interval while waiting for a --dev node.
const devPollInterval = 20 * time.Millisecond

// Dev returns the user's newest running --dev node, or nil. Flags and the environment take precedence over a --dev
// node. In a process without a controlling terminal, such as a cron job, the context file takes precedence too, so that
// starting a --dev node does not redirect that process.
//
// If the --dev node does not respond, dev returns an error. It does not fall back to the context file, because the
// command would then run against the wrong cluster.
func (a *App) Dev() (*contexts.Dev, error) {
	if !a.devChecked {
		a.devChecked = true
		a.devFound, a.devErr = a.findDev()
	}
	return a.devFound, a.devErr
}

func (a *App) findDev() (*contexts.Dev, error) {
	if a.ContextFlag != "" || len(a.Access.Servers) > 0 || a.Access.Token != "" || a.Access.CA != "" {
		return nil, nil
	}
	for _, key := range []string{"KONTIKI_SERVER", "KONTIKI_TOKEN", "KONTIKI_CA", "KONTIKI_CONTEXT"} {
		if a.Getenv(key) != "" {
			return nil, nil
		}
	}
	if !a.Attended {
		if stored, _ := a.storedServer(); stored != "" {
			return nil, nil
		}
	}
	dir, err := a.Contexts().Dir()
	if err != nil {
		return nil, nil
	}
	var ended []string
	for until := time.Now().Add(a.connectTimeout()); ; time.Sleep(devPollInterval) {
		running, passed := contexts.DevNodes(dir)
		ended = append(ended, passed...)
		if len(running) == 0 {
			a.announceStopped(ended)
			return nil, nil
		}
		newest := running[0]
		if len(newest.Servers) > 0 && newest.Responds() {
			a.announceDev(newest, running[1:])
			return newest, nil
		}
		if time.Now().After(until) {
			return nil, a.unresponsiveDevError(newest)
		}
	}
}

// announceDev prints which cluster is used if there is more than one candidate.
func (a *App) announceDev(d *contexts.Dev, others []*contexts.Dev) {
	var at []string
	for _, o := range others {
		at = append(at, o.Servers...)
	}
	if len(at) > 0 {
		a.Notice("%s are running; using the newest (%s) and ignoring %s", Count(len(at)+1, "--dev node", "--dev nodes"), d.Servers[0], strings.Join(at, ", "))
	}
	if stored, file := a.storedServer(); stored != "" {
		a.Notice("using the --dev node at %s instead of %s from %s\n  next: to use that cluster: KONTIKI_CONTEXT=%s kontiki …", d.Servers[0], stored, file, config.ShellQuote(file))
	}
}

// announceStopped prints a notice if commands fall back to the stored cluster because --dev nodes were killed.
func (a *App) announceStopped(ended []string) {
	if stored, file := a.storedServer(); stored != "" && len(ended) > 0 {
		a.Notice("the development node at %s has stopped; using cluster %s from %s instead", strings.Join(ended, ", "), stored, file)
	}
}

// unresponsiveDevError returns the error for a --dev node that is running but does not respond.
func (a *App) unresponsiveDevError(d *contexts.Dev) error {
	which := "is still starting and"
	if len(d.Servers) > 0 {
		which = "at " + d.Servers[0]
	}
	hint := "wait for the node to respond, or stop the kontiki server --dev process"
	if stored, file := a.storedServer(); stored != "" {
		hint += "; to use " + stored + ": KONTIKI_CONTEXT=" + config.ShellQuote(file) + " kontiki …"
	}
	return errs.New(errs.Unavailable, "the --dev node %s is not responding", which).WithHint("%s", hint)
}

// storedServer returns the first server in the user's context file, or "".
func (a *App) storedServer() (server, file string) {
	stored, err := a.LoadContext()
	if err != nil || len(stored.Servers) == 0 {
		return "", ""
	}
	file, _ = a.Contexts().Path() // cannot fail: the context file was just read
	return stored.Servers[0], file
}
