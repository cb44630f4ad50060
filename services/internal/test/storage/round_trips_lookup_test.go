package storage_test

func lookupOperations() []bucketOperation { return nil }
