package daemon

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"

	projectnet "kontiki/internal/network"
)

// Blueprint is the desired configuration of a container.
type Blueprint struct {
	Part     Part
	Name     string
	Config   *container.Config
	Host     *container.HostConfig
	Network  *network.NetworkingConfig // nil for the engine's default bridge
	ExtraEnv []string                  // extra variables for a new container, ignored when an existing one is compared
	// Owner is the user who owns the writable mounts from the source, in the form of Config.User.
	Owner string
	// Private holds the variables that the configuration refers to. They are expanded when the container is created.
	Private map[string]string
	// Recovering is set for a database that may be recovering its data. Its container is kept even if it is unhealthy.
	Recovering bool
}

// Digest hashes the container's configuration, except the values of its variables. The values may be secret, and anyone
// who can read the label that stores the digest could guess them from it. The Fit method compares the values directly
// instead.
func (b Blueprint) Digest() (string, error) {
	config := *b.Config
	config.Env = nil
	for _, pair := range b.Config.Env {
		name, _, _ := strings.Cut(pair, "=")
		config.Env = append(config.Env, name)
	}
	slices.Sort(config.Env)
	text, err := json.Marshal([]any{config, b.Host})
	if err != nil {
		return "", fmt.Errorf("failed to encode the container's configuration: %w", err)
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:16]), nil
}

// Fit reports whether a container matches the blueprint and is either stopped or healthy.
func (b Blueprint) Fit(c container.InspectResponse) bool {
	s := c.State
	if c.Config.Labels[LabelConfig] != b.Config.Labels[LabelConfig] || s.Dead || s.Paused || s.Status == container.StateRemoving || len(MovedBinds(c)) > 0 {
		return false
	}
	if b.Network != nil && c.Config.Labels[LabelAddress] != b.Config.Labels[LabelAddress] {
		return false
	}
	for _, pair := range b.Config.Env {
		if !slices.Contains(c.Config.Env, pair) {
			return false
		}
	}
	if !Up(s) {
		return true
	}
	if len(b.Host.PortBindings) > 0 && Published(c) == "" || LostMAC(c) || LostAddress(c) {
		return false
	}
	return b.Recovering || s.Health == nil || s.Health.Status != container.Unhealthy
}

// LostMAC reports whether a running container is on the project network with a generated MAC address, which the firewall does not
// admit. Docker 25.0.3 and later generate one for containers that an engine before 25 has created, and so does docker network connect.
func LostMAC(c container.InspectResponse) bool {
	if !c.State.Running || c.NetworkSettings == nil {
		return false
	}
	endpoint := c.NetworkSettings.Networks[projectnet.BridgeName(c.Config.Labels[LabelCluster])]
	if endpoint == nil {
		return false
	}
	mac, err := net.ParseMAC(endpoint.MacAddress)
	return err == nil && !slices.Contains([][2]byte{projectnet.ContainerMAC, projectnet.RouterMAC}, [2]byte(mac))
}

// LostAddress reports whether a running container has no address on its bridge network. The engine releases the address if it wrongly
// concludes that the container has exited, and does not restore it when it notices the mistake.
func LostAddress(c container.InspectResponse) bool {
	if !Up(c.State) || c.NetworkSettings == nil || c.Config.NetworkDisabled {
		return false
	}
	return slices.ContainsFunc([]string{network.NetworkBridge, projectnet.BridgeName(c.Config.Labels[LabelCluster])}, func(name string) bool {
		endpoint := c.NetworkSettings.Networks[name]
		return endpoint != nil && endpoint.EndpointID == "" && endpoint.IPAddress == "" && endpoint.MacAddress == ""
	})
}

// FilesMount is where a container has the volume with its copy of source files.
const FilesMount = "/.kontiki-files"

// MovedBinds returns a container's bind mounts of source files whose copy is in an earlier data root of the engine. The engine finds
// the volume with the copy by its name, but keeps the path of a bind mount.
func MovedBinds(c container.InspectResponse) (moved []container.MountPoint) {
	for _, v := range c.Mounts {
		if v.Type != mount.TypeVolume || !strings.HasPrefix(v.Destination, FilesMount) || !strings.HasSuffix(v.Source, "/"+v.Name+"/_data") {
			continue
		}
		for _, m := range c.Mounts {
			if m.Type == mount.TypeBind && strings.Contains(m.Source, "/"+v.Name+"/_data/") && !strings.HasPrefix(m.Source, v.Source+"/") {
				moved = append(moved, m)
			}
		}
	}
	return moved
}

// Pairs returns the entries as sorted name=value pairs.
func Pairs(set map[string]string) []string {
	list := []string{}
	for k, v := range set {
		list = append(list, k+"="+v)
	}
	slices.Sort(list)
	return list
}
