"""The services and endpoints that clients use."""
