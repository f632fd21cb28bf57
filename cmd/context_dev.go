package cmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"kontiki/errs"
	"kontiki/internal/config"
)

// A node started by kontiki server --dev has its own context: a file next to the user's context file, which the process
// keeps locked. The kernel releases the lock however the process exits, and an unlocked file is ignored. The user's own
// context is never modified.

const (
	devPrefix = "dev-"
	devSuffix = ".yaml"
	// devProbe is the timeout for one request to a --dev node.
	devProbe = 5 * time.Second
	// devLook is the polling interval while waiting for a --dev node.
	devLook = 20 * time.Millisecond
)

// devPlace is the context file through which the user's commands find this process's --dev node. While the node starts,
// the file has no server and commands wait. There is no file without a home directory.
type devPlace struct {
	file string // "" for none

	mu   sync.Mutex
	held []*os.File // locks on the file and its earlier versions
	gone bool
}

// claimDev makes the user's commands wait for this process's --dev node, until retract is called or the process exits.
func (a *app) claimDev() (*devPlace, error) {
	dir, err := a.contextDir()
	if err != nil {
		return &devPlace{}, nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return &devPlace{}, fmt.Errorf("create context directory: %w", err)
	}
	// The name sorts by time, so that commands can find the newest node.
	d := &devPlace{file: filepath.Join(dir, fmt.Sprintf("%s%020d-%d%s", devPrefix, time.Now().UnixNano(), os.Getpid(), devSuffix))}
	if err := d.publish(access{}); err != nil {
		return &devPlace{}, err
	}
	return d, nil
}

// publish writes the node's address and credentials to the file.
func (d *devPlace) publish(x access) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.file == "" || d.gone {
		return nil
	}
	content, err := contextText(x)
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(d.file), ".dev-*")
	if err != nil {
		return fmt.Errorf("write the node's context: %w", err)
	}
	_, err = f.Write(content)
	if err = errors.Join(err, syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)); err == nil {
		err = os.Rename(f.Name(), d.file)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("write the node's context: %w", err), f.Close(), os.Remove(f.Name()))
	}
	d.held = append(d.held, f) // keep the old file locked, or a command that has just opened it would conclude that the node has stopped
	return nil
}

// retract undoes claimDev.
func (d *devPlace) retract() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.file == "" || d.gone {
		return
	}
	d.gone = true
	_ = os.Remove(d.file) // an unlocked file is ignored anyway
	for _, f := range d.held {
		_ = f.Close()
	}
}

// devContext is the context of a running --dev node.
type devContext struct {
	access
	file string
}

// dev returns the user's newest running --dev node, or nil. Flags and the environment take precedence. So does the
// context file for jobs without a controlling terminal, so that starting a --dev node does not redirect them. An
// unresponsive --dev node is an error, because the command was not meant for the user's other cluster.
func (a *app) dev() (*devContext, error) {
	if !a.devSought {
		a.devSought = true
		a.devFound, a.devErr = a.findDev()
	}
	return a.devFound, a.devErr
}

func (a *app) findDev() (*devContext, error) {
	if len(a.access.servers) > 0 || a.access.token != "" || a.access.ca != "" {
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
	dir, err := a.contextDir()
	if err != nil {
		return nil, nil
	}
	var ended []string
	for until := time.Now().Add(a.patience()); ; time.Sleep(devLook) {
		running, passed := devNodes(dir)
		ended = append(ended, passed...)
		if len(running) == 0 {
			a.announceEnd(ended)
			return nil, nil
		}
		newest := running[0]
		if len(newest.servers) > 0 && answers(newest.access) {
			a.announceDev(newest, running[1:])
			return newest, nil
		}
		if time.Now().After(until) {
			return nil, a.silent(newest)
		}
	}
}

// devNodes returns the running --dev nodes, newest first, and the addresses of those that exited without cleaning up.
func devNodes(dir string) (running []*devContext, ended []string) {
	files, _ := filepath.Glob(filepath.Join(dir, devPrefix+"*"+devSuffix)) // the pattern is valid
	slices.Sort(files)
	slices.Reverse(files)
	for _, file := range files {
		switch x, runs := readDev(file); {
		case x == nil:
		case runs:
			running = append(running, &devContext{*x, file})
		default:
			ended = append(ended, x.servers...)
		}
	}
	return running, ended
}

// readDev reads the context of a --dev node and reports whether the node is running. The context has no server while
// the node starts, and is nil if the file is not private to this user. The file of a stopped node is removed.
func readDev(file string) (x *access, runs bool) {
	if !ownFile(file) {
		return nil, false
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, false
	}
	defer f.Close()
	runs = errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB), syscall.EWOULDBLOCK)
	found, err := config.ReadFlat(file, contextKeys, "kontiki server --dev")
	if !runs {
		_ = os.Remove(file) // it is never used again
	}
	if err != nil {
		return nil, false
	}
	return &access{servers: splitList(found["server"].Text), token: found["token"].Text, ca: found["ca"].Text}, runs
}

// answers reports whether a node responds, whether or not it is ready.
func answers(x access) bool {
	c, err := x.client(devProbe)
	if err != nil {
		return false
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), devProbe)
	defer cancel()
	return errs.CodeOf(c.Ready(ctx)) != errs.Internal // connection errors have no code
}

// announceDev prints which cluster is used if there is more than one candidate.
func (a *app) announceDev(d *devContext, others []*devContext) {
	var at []string
	for _, o := range others {
		at = append(at, o.servers...)
	}
	if len(at) > 0 {
		a.notice("%s are running: using the newest, at %s, instead of %s", count(len(at)+1, "--dev node", "--dev nodes"), d.servers[0], strings.Join(at, ", "))
	}
	if stored, file := a.storedServer(); stored != "" {
		a.notice("using the --dev node at %s instead of %s from %s\n  next: to use that cluster: KONTIKI_CONTEXT=%s kontiki …", d.servers[0], stored, file, config.ShellQuote(file))
	}
}

// announceEnd prints a notice if commands fall back to the stored cluster because --dev nodes were killed.
func (a *app) announceEnd(ended []string) {
	if stored, file := a.storedServer(); stored != "" && len(ended) > 0 {
		a.notice("the --dev node at %s has stopped: using %s from %s", strings.Join(ended, ", "), stored, file)
	}
}

// silent returns the error for a --dev node that is running but does not respond.
func (a *app) silent(d *devContext) error {
	which := "that is starting"
	if len(d.servers) > 0 {
		which = "at " + d.servers[0]
	}
	hint := "wait for it, or stop that kontiki server --dev"
	if stored, file := a.storedServer(); stored != "" {
		hint += "; to use " + stored + ": KONTIKI_CONTEXT=" + config.ShellQuote(file) + " kontiki …"
	}
	return errs.New(errs.Unavailable, "the --dev node %s is not responding", which).WithHint("%s", hint)
}

// storedServer returns the first server in the user's context file, or "".
func (a *app) storedServer() (server, file string) {
	stored, err := a.loadContext()
	if err != nil || len(stored.servers) == 0 {
		return "", ""
	}
	file, _ = a.contextPath() // it was just read
	return stored.servers[0], file
}
