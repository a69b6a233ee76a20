"""Programs that use a GPU as real ones do. Each runs both alone and under ``dpwa run``."""
