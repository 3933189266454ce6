// The clients of applications during the loss of a machine. None of them repeats a request.

package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// The node whose network the clients of Services use.
	clientNode = "worker-1"
	apiService = "https://10.96.0.1"
	webService = "http://10.96.0.80:8080/health"
	// A slower request counts as bad.
	patience = time.Second
	// The other requests read the API server's cache. Twenty writes a second saturate two slow cores,
	// and then requests are late although no client calls the lost machine.
	requestsPerWrite = 5
)

type dialer = func(context.Context, string, string) (net.Conn, error)

// watchOutage prints `CLIENT good|bad MILLISECONDS` at the end of each request, with its duration.
func (n nodes) watchOutage(site string) {
	endpoint := must(serverOf(filepath.Join(site, "kubeconfig")))
	login := must(asAdmin(site, nil))
	fromNode := func(_ context.Context, network, address string) (net.Conn, error) {
		return n.dial(clientNode, network, address)
	}
	fresh := &http.Transport{TLSClientConfig: login, DialContext: fromNode, DisableKeepAlives: true}
	call := func(server string) func() bool {
		url := server + "/api/v1/namespaces/outage/configmaps/writes"
		var sent atomic.Int64
		return func() bool {
			if sent.Add(1)%requestsPerWrite != 0 {
				return isAnswered(fresh, http.MethodGet, url+"?resourceVersion=0", "")
			}
			body := fmt.Sprintf(`{"data": {"at": "%d"}}`, time.Now().UnixNano())
			return isAnswered(fresh, http.MethodPatch, url, body)
		}
	}
	repeatLasting(login, fromNode, map[string]string{"lasting-endpoint": endpoint, "lasting-api-service": apiService})
	go repeat("endpoint", 100*time.Millisecond, call(endpoint))
	go repeat("api-service", 100*time.Millisecond, call(apiService))
	go repeat("dns", 100*time.Millisecond, func() bool { return n.resolvesWithin(clientNode, patience) })
	go repeat("web", 100*time.Millisecond, func() bool { return isAnswered(fresh, http.MethodGet, webService, "") })
	select {}
}

// repeatLasting connects before the other clients start, so that a round robin gives each API server
// its share. A Service chooses at random, and almost certainly leads one connection to the lost one.
func repeatLasting(login *tls.Config, dial dialer, servers map[string]string) {
	for name, server := range servers {
		for range 9 {
			// These are the health checks of client-go, which kubelets and controllers use.
			checks := &http.HTTP2Config{SendPingTimeout: 30 * time.Second, PingTimeout: 15 * time.Second}
			lasting := &http.Transport{TLSClientConfig: login.Clone(), DialContext: dial, ForceAttemptHTTP2: true, HTTP2: checks}
			request := func() bool { return isAnswered(lasting, http.MethodGet, server+"/version", "") }
			request()
			go repeat(name, time.Second, request)
		}
	}
}

func repeat(client string, interval time.Duration, request func() bool) {
	for range time.Tick(interval) {
		go func() {
			began, result := time.Now(), "bad"
			if request() && time.Since(began) <= patience {
				result = "good"
			}
			fmt.Println(client, result, time.Since(began).Milliseconds())
		}()
	}
}

func isAnswered(transport *http.Transport, method, url, body string) bool {
	request := must(http.NewRequest(method, url, strings.NewReader(body)))
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	response, err := (&http.Client{Transport: transport, Timeout: patience}).Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	return err == nil && response.StatusCode == http.StatusOK
}
