// Watches the objects that the load of a benchmark writes, as an informer of client-go does.

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"time"
)

const loadObjects = "/api/v1/namespaces/load/configmaps"

var errExpired = errors.New("the resource version has expired")

// An object, a list or a Status.
type object struct {
	Metadata struct{ Name, ResourceVersion string }
	Items    []object
	Code     int
}

type informer struct {
	client  *http.Client
	url     string
	version string
	seen    map[string]bool
}

// countEvents watches until SIGINT, and prints how many new objects had no event.
func (a api) countEvents() {
	server := must(serverOf(filepath.Join(a.site, "kubeconfig")))
	transport := &http.Transport{TLSClientConfig: must(a.login(a.site, nil)), ForceAttemptHTTP2: true}
	watch := informer{client: &http.Client{Transport: transport}, url: server + loadObjects, seen: map[string]bool{}}
	for _, item := range must(watch.list()) {
		watch.seen[item.Metadata.Name] = true
	}
	interrupted, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	// The event of the last write may still be on its way.
	running, cancel := context.WithCancel(context.Background())
	context.AfterFunc(interrupted, func() { time.AfterFunc(timeout, cancel) })

	watches := 0
	for ; running.Err() == nil; time.Sleep(writeInterval) {
		watches++
		if errors.Is(watch.follow(running), errExpired) {
			if _, err := watch.list(); err != nil {
				log.Print(err)
			}
		}
	}
	objects, missed := must(watch.list()), 0
	for _, item := range objects {
		if !watch.seen[item.Metadata.Name] {
			missed++
		}
	}
	fmt.Printf("watch: %d objects, %d without an event, in %d requests\n", len(objects), missed, watches)
}

// list returns all objects. The next watch starts after them.
func (i *informer) list() ([]object, error) {
	response, err := i.client.Get(i.url)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	var list object
	if err := json.NewDecoder(response.Body).Decode(&list); err != nil || response.StatusCode != http.StatusOK {
		return nil, errors.Join(err, errors.New(response.Status))
	}
	i.version = list.Metadata.ResourceVersion
	return list.Items, nil
}

// follow notes events until the stream ends.
func (i *informer) follow(running context.Context) error {
	url := i.url + "?watch=true&resourceVersion=" + i.version
	response, err := i.client.Do(must(http.NewRequestWithContext(running, http.MethodGet, url, nil)))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	for decoder := json.NewDecoder(response.Body); ; {
		var event struct{ Object object }
		if err := decoder.Decode(&event); err != nil {
			return err
		}
		if event.Object.Code == http.StatusGone {
			return errExpired
		}
		if metadata := event.Object.Metadata; metadata.Name != "" {
			i.seen[metadata.Name] = true
			i.version = metadata.ResourceVersion
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
