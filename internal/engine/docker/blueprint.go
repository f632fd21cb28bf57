package docker

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
)

// blueprint is a container as it should be.
type blueprint struct {
	part    part
	name    string
	config  *container.Config
	host    *container.HostConfig
	besides []string // variables that a new container gets too; one without them is as good
}

// digest stands for everything the container is made from but the values of its environment: they may be secret, and
// whoever reads a label could try out what a digest of them was made from. fit compares those with the container's own.
func (b blueprint) digest() (string, error) {
	config := *b.config
	config.Env = nil
	for _, pair := range b.config.Env {
		name, _, _ := strings.Cut(pair, "=")
		config.Env = append(config.Env, name)
	}
	slices.Sort(config.Env)
	text, err := json.Marshal([]any{config, b.host})
	if err != nil {
		return "", fmt.Errorf("encode the container's configuration: %w", err)
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:16]), nil
}

// fit reports whether a container is as it should be and either stopped or healthy.
func (b blueprint) fit(c container.InspectResponse) bool {
	s := c.State
	if c.Config.Labels[labelConfig] != b.config.Labels[labelConfig] || s.Dead || s.Paused || s.Status == container.StateRemoving {
		return false
	}
	for _, pair := range b.config.Env {
		if !slices.Contains(c.Config.Env, pair) {
			return false
		}
	}
	if !s.Running || s.Restarting {
		return true
	}
	if len(b.host.PortBindings) > 0 && published(c) == "" {
		return false
	}
	return s.Health == nil || s.Health.Status != container.Unhealthy
}
