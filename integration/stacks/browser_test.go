package stacks_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/holdfast/holdfast/integration/internal/clientlib"
	"github.com/holdfast/holdfast/internal/testkit"
)

// visitsPerLogin is how often a site's regular user visits it before another user logs in.
const visitsPerLogin = 8

var errLoggedOut = errors.New("logged out")

// browser is a user of a web application. It keeps its cookies even if the application deletes
// them, so that one logout does not end the test.
type browser struct {
	user    string
	cookies []*http.Cookie
}

// browse visits two instances in turn until ctx is done, and records the session's counter. It
// stays with an instance that fails, so progress shows that both instances work.
func (b *browser) browse(ctx context.Context, current, other string, history *clientlib.History) {
	for ctx.Err() == nil {
		visits, err := b.visit(ctx, current)
		history.Record(visits, err)
		if err == nil {
			current, other = other, current
		}

		if err == nil && visits%visitsPerLogin == 0 {
			if err := checkLogin(ctx, current, other); err != nil {
				history.Record(0, err)
			}
		}
		testkit.Pause(ctx, browserInterval)
	}
}

// checkLogin logs a new user in on one instance, and uses the session on the other at once.
func checkLogin(ctx context.Context, one, other string) error {
	b, err := logIn(ctx, one, "bob")
	if err != nil {
		return err
	}

	_, err = b.visit(ctx, other)
	return err
}

// logIn requests a protected page and then logs in. Spring Security creates a session for the first
// request, and changes its ID in the second.
func logIn(ctx context.Context, site, user string) (*browser, error) {
	b := &browser{user: user}
	_, cookies, err := b.request(ctx, http.MethodPost, site+"/visit")
	if !errors.Is(err, errLoggedOut) {
		return nil, fmt.Errorf("anonymous visit: %w", err)
	}

	b.cookies = cookies
	_, b.cookies, err = b.request(ctx, http.MethodPost, site+"/login?password=secret&user="+user)
	return b, err
}

// visit increments the session's counter and returns the new value.
func (b *browser) visit(ctx context.Context, site string) (int64, error) {
	body, _, err := b.request(ctx, http.MethodPost, site+"/visit")
	if err != nil {
		return 0, err
	}

	var page struct {
		User   string
		Visits int64
	}
	if err := json.Unmarshal(body, &page); err != nil {
		return 0, err
	}
	if page.User != b.user {
		return 0, errLoggedOut
	}
	return page.Visits, nil
}

// request returns the body and the cookies of a response. It has no timeout, because an abandoned
// request could overwrite the session later.
func (b *browser) request(ctx context.Context, method, url string) ([]byte, []*http.Cookie, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, nil)
	if err != nil {
		return nil, nil, err
	}
	for _, cookie := range b.cookies {
		req.AddCookie(cookie)
	}

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode == http.StatusUnauthorized {
		err = errLoggedOut
	} else if resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("status %d: %s", resp.StatusCode, body)
	}
	return body, resp.Cookies(), err
}
