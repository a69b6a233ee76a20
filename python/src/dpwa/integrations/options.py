"""The options of the integrations. This module imports nothing, so that they can be read without a recent PyTorch."""

# The keyword arguments of dpwa.join() that the framework does not determine, with a type if a variable DPWA_<NAME> sets them too.
OPTIONS = {"ddp_ranks": int, "include": list, "exclude": list, "divide_data": bool, "divide_accumulation": bool, "scale_lr": bool,
           "include_frozen": bool, "ema": None, "method": None, "name": None, "config_file": None}
