package sdk

import (
	"context"
	"slices"
	"testing"

	varvev1 "github.com/varve-io/varve/sdk/proto/varve/v1"
	"github.com/varve-io/varve/sdk/proto/varve/v1/varvev1connect"
)

// echoingCatalog lists one stream, whose name has the fields of the request.
type echoingCatalog struct {
	varvev1connect.UnimplementedCatalogServiceHandler
}

func (echoingCatalog) ListStreams(_ context.Context, r *varvev1.ListStreamsRequest) (*varvev1.ListStreamsResponse, error) {
	stream := &varvev1.Stream{Name: r.GetNamespace() + "/" + r.GetPrefix() + r.GetPageToken()}
	return &varvev1.ListStreamsResponse{Streams: []*varvev1.Stream{stream}, NextPageToken: "next"}, nil
}

func TestAnOlderServerHasAllStreamsAskedForQueues(t *testing.T) {
	older := &endpoint{catalog: echoingCatalog{}, listings: varvev1connect.UnimplementedListingServiceHandler{}}
	page, err := listQueueStreams(older, t.Context(), &varvev1.ListQueueStreamsRequest{Namespace: "n", Prefix: "a", PageToken: "b"})
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(page.GetStreams(), []string{"n/ab"}) || page.GetNextPageToken() != "next" {
		t.Errorf("page = {%v}, want the stream n/ab and the token next", page)
	}
}
