package serving

import (
	"connectrpc.com/connect"

	"dominion/internal/wire/compress"
)

// CompressAnswers compresses the answers of clients that ask for it. Requests in that encoding are refused, because the
// shares of operators count the bytes on the wire.
func CompressAnswers() connect.HandlerOption {
	budget := compress.NewBudget()
	return connect.WithCompression(compress.MessageEncoding,
		func() connect.Decompressor { return &compress.MessageReader{Limit: 0} },
		func() connect.Compressor { return &compress.MessageWriter{Budget: budget} })
}
