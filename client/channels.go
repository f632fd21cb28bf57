package client

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"kontiki/api"
)

// Channels lists notification channels, without their URLs.
func (c *Client) Channels(ctx context.Context, l List) (api.Page[api.Channel], error) {
	return get[api.Page[api.Channel]](ctx, c, "/api/channels", l.values())
}

// Channel gets a channel, without its URL.
func (c *Client) Channel(ctx context.Context, name string) (api.Channel, error) {
	return get[api.Channel](ctx, c, channelPath(name), nil)
}

// SetChannel creates a channel, or updates the fields that the request sets. A new signing key is returned
// only once.
func (c *Client) SetChannel(ctx context.Context, name string, in api.ChannelSet) (api.ChannelSaved, error) {
	return send[api.ChannelSaved](ctx, c, http.MethodPut, channelPath(name), in)
}

// DeleteChannel deletes a channel and its pending notifications.
func (c *Client) DeleteChannel(ctx context.Context, name string) error {
	return c.remove(ctx, channelPath(name))
}

// TestChannel sends a test message to a channel and returns the result.
func (c *Client) TestChannel(ctx context.Context, name string) (api.ChannelTest, error) {
	return receive[api.ChannelTest](ctx, c, call{method: http.MethodPost, path: channelPath(name) + "/test", header: keyHeader(ctx), longer: 30 * time.Second})
}

func channelPath(name string) string { return "/api/channels/" + url.PathEscape(name) }
