/* The C interface of Dpwa, which trains one model on several workers that average it with random peers in the
 * background. The Python package is built on this interface.
 *
 * A minimal loop calls dpwa_open and dpwa_weights_loaded once, then dpwa_update_send before each batch and
 * dpwa_update_wait after it, and finally dpwa_final_merge and dpwa_close.
 *
 * - Functions return DPWA_OK or another dpwa_status. After an error, dpwa_error() returns its message.
 * - A worker is identified by a number instead of a pointer, so using a closed worker is an error, not a crash.
 * - Strings are UTF-8. A returned string belongs to the library. Copy it before you call a function that returns another.
 * - Use a worker from one thread at a time. The library calls back into your code only through callbacks that you set.
 * - On Linux, do not reset the handler of SIGRTMIN, because the library's garbage collector needs it.
 * - Do not call any function in the child of a fork(), which has none of the library's threads. See dpwa_sockets.
 * - To pass your own data to a callback, make its structure the first member of a larger one.
 * - Check that dpwa_abi() returns DPWA_ABI, because the structures differ between versions. */
#ifndef DPWA_H
#define DPWA_H
#include <stdint.h>
#ifdef __cplusplus
extern "C" {
#endif

#define DPWA_ABI 30

enum dpwa_status {
  DPWA_OK = 0,
  DPWA_PENDING = 1,       /* not finished within 200 ms: call the same function again */
  DPWA_CONFIGURATION = 2, /* the configuration or a pattern is invalid; the message has one line for each problem */
  DPWA_ADDRESS = 3,       /* the worker cannot listen on its address; a retry may help */
  DPWA_ARGUMENT = 4,      /* an argument is invalid, or the size of a tensor has changed */
  DPWA_STATE = 5,         /* the worker is closed, is in use or has already started training, its staging callback
                             failed, or it is cut off from its peers in the final merge */
  DPWA_INTERNAL = 6       /* a bug in the library; please report it */
};

enum dpwa_kind {
  DPWA_PARAMETER = 1,
  DPWA_STATISTIC = 2, /* a running statistic, such as BatchNorm's mean */
  DPWA_FOREIGN = 3,   /* a tensor outside the model that the optimizer updates; used only to warn about master weights */
  DPWA_BUFFER = 4,    /* treated as a statistic if its name is running_mean, running_var, moving_mean or moving_variance, or
                         matches an include pattern that does not end with *; otherwise skipped and logged */
  DPWA_MOVING_AVERAGE = 5 /* a moving average of the weights (EMA). Sparse gossip and GoSGD do not send it during training,
                             but a late worker copies it, and the final merge averages it. */
};

enum dpwa_use {
  DPWA_OWN = 0,       /* not exchanged */
  DPWA_EXCHANGED = 1,
  DPWA_FROZEN = 2,    /* not exchanged because it is frozen; warn the user if it changes */
  DPWA_OWN_BUFFER = 3 /* a buffer that is not exchanged; warn the user if it changes */
};

enum dpwa_outcome {
  DPWA_AVERAGED = 0,
  DPWA_SKIPPED = 1,
  DPWA_NO_PEER = 2,
  DPWA_TIMED_OUT = 3,
  DPWA_REJECTED = 4,
  DPWA_IN_PROGRESS = 5,
  DPWA_UNREACHABLE = 6
};

enum dpwa_data {
  DPWA_DIVIDED = 1,  /* all workers have the same dataset and shard it */
  DPWA_OWN_DATA = 2, /* each worker has its own dataset, of any size; the unit must be DPWA_EPOCHS */
  DPWA_COUNTED = 3,  /* you choose the samples; the plan only counts them */
  DPWA_STREAM = 4    /* all workers have the same stream and shard it; see dpwa_shard_ended */
};

enum dpwa_unit {
  DPWA_STEPS = 0, /* the average number of steps per worker, at the first worker's batch size */
  DPWA_EPOCHS = 1
};

/* Describes a tensor of the model. All workers must pass the same names, shapes and types in the same order. */
typedef struct dpwa_tensor {
  int32_t kind;           /* dpwa_kind */
  const char *name;
  const char *type;       /* float32, float64, float16 or bfloat16; integers are skipped */
  const int64_t *shape;
  const int64_t *strides; /* in elements */
  int32_t rank;
  int32_t is_frozen;      /* 1: it is not trained, so it is skipped unless include_frozen is set */
  const void *data;       /* used to detect tensors that share memory; NULL if unknown */
  const char *problem;    /* why it cannot be exchanged, such as "is sparse"; usually NULL. Selecting such a tensor is an
                             error. */
  int32_t has_optimizer;  /* 1: an optimizer trains it; used only to warn about master weights */
} dpwa_tensor;

enum dpwa_answer { DPWA_DONE = 1, DPWA_REFUSED };
enum dpwa_event { DPWA_RESET, DPWA_VISIT, DPWA_RECEIVE };
enum dpwa_recipients { DPWA_TO_ALL, DPWA_TO_ONE, DPWA_TO_NAMED };

/* One call of a method. The pointers are valid only during the call. */
typedef struct dpwa_call {
  int32_t event;      /* dpwa_event */
  int32_t index;      /* the block, which is the same in all workers */
  int32_t length;     /* the values in the block, up to 4,096; with DPWA_RESET, the number of blocks */
  int32_t workers;    /* the connected workers, including this one */
  int32_t rank;       /* the index of this worker in dpwa_block_names */
  int32_t steps;      /* with DPWA_VISIT, the steps since the block's last visit */
  int32_t bytes;      /* the size of data */
  double budget;      /* with DPWA_VISIT, the bytes that you can send to each peer for this block */
  int64_t seed;       /* a seed for this worker's random numbers; the same in all calls except DPWA_RESET */
  const char *tensor; /* the name of the tensor that the block is part of */
  const char *peer;   /* with DPWA_RECEIVE, the name of the sender */
  const void *data;   /* with DPWA_VISIT, the weights as float32; with DPWA_RECEIVE, the message */
} dpwa_call;

/* A gossip method of your own, as OneWayMethod in .NET. The library calls it from several threads, one call at a time.
 * Within a call, use only the dpwa_block functions. The structure must stay valid until dpwa_close returns. */
typedef struct dpwa_method {
  int32_t visit_interval;        /* the steps in which each block should be visited once */
  int32_t requires_common_model; /* 1: a worker that is far behind copies a peer's anchor */
  int32_t answer;                /* set it to DPWA_REFUSED in the callback if a message is malformed */
  const char *name;              /* workers average only if their names are equal */
  void (*call)(struct dpwa_method *method);
  int64_t instance;              /* set by the library: 0, or in a simulation a new number for each process */
  dpwa_call current;             /* set by the library */
} dpwa_method;

/* The elements of a tensor in host memory, in row-major order. */
typedef struct dpwa_memory {
  void *data;
  int64_t bytes;
} dpwa_memory;

enum dpwa_request { DPWA_LOAD, DPWA_STORE, DPWA_SYNCHRONIZE, DPWA_QUEUE, DPWA_REPAIR };

/* An asynchronous operation on a range x in device memory and its values b in a host buffer. */
enum dpwa_action {
  DPWA_READ,            /* b = x */
  DPWA_ADD,             /* x += b */
  DPWA_ADD_TO_VARIANCE, /* x += max(b, -x / 2) */
  DPWA_UPDATE           /* b holds dpwa_update entries, and the range's bytes are their total size */
};

/* x[index] = scale * x[index] + offset, computed in float32, or in float64 for a float64 tensor. A request updates each
 * element at most once. */
typedef struct dpwa_update {
  int32_t index; /* in elements, from the start of the range */
  float scale;
  float offset;
} dpwa_update;

#define DPWA_BUFFERS 16

/* Consecutive whole elements of a tensor, in row-major order. */
typedef struct dpwa_range {
  int64_t tensor; /* an index into the tensors of dpwa_staging */
  int64_t start;  /* in bytes */
  int64_t bytes;
  int64_t action; /* a dpwa_action; action, buffer and offset are used only with DPWA_QUEUE */
  int64_t buffer; /* an index into the buffers of dpwa_staging */
  int64_t offset; /* in that buffer, in bytes; a multiple of the element size, or with DPWA_UPDATE of an entry's */
} dpwa_range;

/* The callback that provides the tensors, so that you copy only the ranges that a call needs. The library calls it on
 * your thread, any number of times, with these requests:
 * - DPWA_LOAD: for each tensor that the ranges refer to, point its entry in staging->tensors to host memory for the
 *   whole tensor, and copy the ranges there. The memory must stay valid until the next load, or until the function
 *   returns. The library accesses only the ranges, so the other pages need not be resident.
 * - DPWA_STORE: copy the ranges back to the device. They were all part of the last load.
 * - DPWA_SYNCHRONIZE: wait until the device is idle. For asynchronous staging, set the buffers here. They must stay the
 *   same until dpwa_close returns, even if you temporarily set buffer_bytes to 0.
 * - DPWA_QUEUE (only if there are buffers): queue the actions in order after the step, without waiting, and call
 *   dpwa_arrived from another thread when they complete. All reads use the same buffer. It may also hold the additions,
 *   where later reads go, so copy those to the device before any read reaches the host.
 *   Alternatively, answer DPWA_REFUSED and queue nothing.
 *   Stay at most one step ahead of the device: wait for the last ticket before you call the library. If wants_buffers
 *   has risen, as it does in a worker that is slower than its peers, you may add buffers here.
 * - DPWA_REPAIR: the tensors were restored after a NaN or an infinity. Reset the optimizer if its state is not finite.
 * For tensors in host memory, set their entries once, and answer each request with DPWA_DONE.
 * Inside the callback, dpwa_close and all functions that may use the model fail for this worker, and dpwa_save returns
 * the state from before the current call. The structure and its entries must stay valid until dpwa_close returns. */
typedef struct dpwa_staging {
  dpwa_memory *tensors;     /* an entry for each exchanged tensor, in order */
  void (*copy)(struct dpwa_staging *staging);
  const dpwa_range *ranges; /* set by the library for each callback; sorted and disjoint for loads and stores */
  int32_t range_count;      /* set by the library */
  int32_t request;          /* set by the library: a dpwa_request */
  int32_t answer;           /* set it to a dpwa_answer in the callback; otherwise, the call fails with DPWA_STATE */
  int32_t wants_buffers;    /* set by the library: how many; at least 4, or 0 if asynchronous staging is ruled out */
  int64_t buffer_bytes;     /* the size of each buffer; 0 for synchronous staging */
  void **buffers;           /* NULL, or DPWA_BUFFERS entries: at least 4 buffers in pinned memory, then NULLs */
  int64_t ticket;           /* set by the library with DPWA_QUEUE */
} dpwa_staging;

typedef struct dpwa_options {
  int32_t include_frozen;
  const char *name;    /* the worker's name; NULL: taken from DPWA_NAME, Slurm, mpirun, torchrun or Kubernetes */
  const char *config;  /* the path of a YAML file, or YAML text if it contains a newline; NULL: DPWA_CONFIG or dpwa.yaml */
  const char *include; /* patterns for the names of the tensors to average, one per line, such as "encoder.*"; NULL: all */
  const char *exclude; /* patterns for the tensors that are not averaged */
  const char *const *environment; /* a NULL-terminated array of "NAME=value" to use instead of the process's environment.
                                     If NULL, background threads read the environment, so do not call setenv afterwards. */
  int32_t starts_from_first;      /* 1: `bootstrap: first` instead of `bootstrap: peer` */
  int32_t ranks;                  /* the number of processes or GPUs in this worker (an island); 0 means 1 */
  const char *method;             /* the name of a built-in method; NULL: as in the configuration */
  dpwa_method *custom_method;     /* a method of your own, or NULL */
  dpwa_staging *staging;          /* required by dpwa_open */
} dpwa_options;

typedef struct dpwa_result {
  int32_t outcome;            /* dpwa_outcome; the tensors may have changed with any outcome */
  int32_t model_was_replaced; /* 1: the model contained NaN or infinity and was replaced with the workers' shared state.
                                 Reset the optimizer unless your callback has handled DPWA_REPAIR. */
  double factor;              /* x = (1 - factor) * x + factor * peer */
  int64_t bytes;              /* the number of bytes received */
  const char *peer;           /* NULL if no peer was contacted */
  const char *reason;         /* why nothing was averaged; may be NULL */
} dpwa_result;

/* The plan of a run: its data and its length. Workers reject each other if they differ in data, unit or length, or in
 * samples with DPWA_DIVIDED and DPWA_STREAM. */
typedef struct dpwa_plan {
  int32_t data;      /* dpwa_data */
  int32_t unit;      /* dpwa_unit */
  int32_t shards;    /* the number of parts into which you can split a stream without reading it; otherwise, 0 */
  int32_t batch;     /* the samples in one step of this worker, including gradient accumulation */
  int32_t prefetch;  /* the number of steps for which you draw batches in advance */
  int64_t samples;   /* the size of this worker's dataset, up to 2^52; may be 0 with DPWA_COUNTED and DPWA_STREAM */
  int64_t batched_items; /* usually 0. If batch and samples count whole batches: the size of the dataset, or -1 if it has none. */
  double length;     /* the number of steps or epochs; may be fractional */
  double steps_done; /* the steps per worker in a checkpoint that has no state from dpwa_save; usually 0 */
  double workers_per_step; /* the steps of any workers that count as one in length and steps_done; 0 for the world size */
  int64_t seed;      /* the seed for shuffling; all workers use the first worker's seed */
  int32_t accumulation;        /* for the summary: the batches in one step of this worker, or 0 */
  int32_t recipe_accumulation; /* the same before you have divided them among the workers */
  int64_t own_data_size;       /* with DPWA_COUNTED: the size of this worker's own dataset, which weights its steps; otherwise, 0 */
  int64_t steps_with_repeats;  /* the steps that your program counts if it takes several for each drawn batch; otherwise, 0 */
  int64_t program_steps;       /* for the output: the length of the run as your program counts its steps; 0 if it uses dpwa_position */
  int32_t has_reward;          /* 1: the program maximizes a reward, so the summary leaves out its loss */
} dpwa_plan;

/* One result of an evaluation. */
typedef struct dpwa_metric {
  const char *name;
  double value;
} dpwa_metric;

/* DPWA_ADAPTIVE: another optimizer that normalizes the gradient. */
enum dpwa_optimizer { DPWA_UNSCALED, DPWA_SGD, DPWA_ADAM, DPWA_ADAPTIVE };

/* How far the optimizer is adapted: fully; less, for several optimizers or a reward; or not by the formula, for non-IID data. */
enum dpwa_scaling_mode { DPWA_FULL_SCALING, DPWA_LIMITED_SCALING, DPWA_MANUAL_SCALING };

/* The changes to the optimizer's settings for the duration of the next step; see docs/concepts/recipes.md. */
typedef struct dpwa_scale {
  double learning_rate; /* a factor */
  double weight_decay;  /* a factor for decoupled weight decay */
  double workers;       /* this member and the next two are for dpwa_scale_betas */
  double beta1_phase;
  double beta2_power;
  double boost;         /* the part of learning_rate that is due to the slope. If your schedule rises in this step, divide
                           learning_rate by it, and multiply weight_decay by it. */
  uint8_t needs_slope;  /* 0: you need not compute the value of this step's dpwa_slope */
} dpwa_scale;

/* The steps between a gradient and the displacement that it tests, because consecutive batches may share samples. */
#define DPWA_SLOPE_LAG 8

/* What you have measured in an optimizer step, from which the library raises a learning rate that is clearly too low. */
typedef struct dpwa_slope {
  int32_t is_measured;        /* 1 in all steps if you have one optimizer whose gradients you can read, and no own data */
  int32_t has_schedule_risen; /* 1: your own learning rate was higher than in the step before */
  double value;               /* g[t] * (w[t - DPWA_SLOPE_LAG] - w[t - DPWA_SLOPE_LAG - 1]) on a sample, where w[t] are the weights
                                 before the optimizer's step t. It may be one step old, and is NaN if it is not known. */
} dpwa_slope;

/* The position of the run. The members from steps on are 0 without a plan. The totals of all workers lack only the last
 * few steps of each peer. The mean loss between two readings is the difference in loss_sum divided by that in loss_steps. */
typedef struct dpwa_position {
  int32_t rank;
  int32_t world_size;
  double clock;       /* the mean of the workers' steps */
  double progress;    /* the fraction of the plan that the model has trained on, from 0 to 1; negative without a plan */
  int64_t steps;      /* the planned steps of each worker; 0 for epochs of a stream without a size */
  double step;        /* the global step, for the learning rate */
  double epoch;       /* the epochs that are done; 0 while the length of an epoch is not known */
  int64_t samples;
  int64_t tokens;
  int64_t loss_steps; /* the steps that had a finite loss */
  double loss_sum;
  int32_t is_ending;  /* 1: a worker has stopped the run, or the others have completed it */
} dpwa_position;

typedef struct dpwa_step_state {
  int32_t consumed;     /* set by you: the drawn batches that the step has trained on; the library resets it to 0 */
  int32_t counted;      /* set by you: with a counted plan, the samples of the step; the library resets it to 0 */
  int32_t continues;    /* 0 once the run is complete or has been stopped */
  int32_t is_main;      /* 1: this is the lowest rank whose steps advance, so it should write checkpoints */
  int32_t has_messages; /* 1: call dpwa_log */
  int32_t has_schedules; /* 1: call dpwa_take_state with DPWA_SCHEDULES */
  double loss;          /* set by you */
  int64_t tokens;       /* set by you: the tokens of the step, if you count them; the library resets it to 0 */
  double relative_size; /* this worker's ranks divided by the mean over all workers seen in this run. Multiply Adam's
                           learning rate by its square root, so that a larger worker has more weight. */
  int32_t optimizer;    /* set by you: a dpwa_optimizer */
  int32_t scaling_mode; /* set by you: a dpwa_scaling_mode */
  dpwa_slope slope;     /* set by you */
  dpwa_scale scale;
  dpwa_position position; /* before the next step is counted */
  int32_t has_tracker;  /* set by you: 1 if the main process logs to an experiment tracker, so that it should rarely change */
  int32_t stands_in;    /* 1: this is the main process although a lower rank is only late or busy */
} dpwa_step_state;

typedef struct dpwa_batch {
  int32_t count;         /* set by the library: the number of positions */
  int64_t seed;          /* set by the library: derive each epoch's order from it, so that all workers agree */
  int32_t first_batch;   /* set by the library: the first worker's batch size, for orders that depend on it */
  int32_t fresh;         /* set by the library: the number of leading positions that the model has not trained on */
  int32_t shard;         /* set by the library: the positions count through the passes over this part of the stream, ... */
  int32_t shards;        /* ... which you split into this many parts */
  int64_t shard_length;  /* set by the library: the items in one such pass; -1 until a worker has reached its end.
                            With DPWA_DIVIDED, the length of an epoch on which the workers have agreed. */
  int64_t first_unread;  /* set by the library: later batches rarely have earlier positions, so a reader can forget those */
} dpwa_batch;

/* Hashes that the workers compare. 0 means unknown. For content and frozen, hash only the parts that are equal in two
 * local reads. The values are compared only between workers that have hashed the same parts. */
typedef struct dpwa_hashes {
  uint32_t first_batches; /* should differ between workers */
  uint32_t order;         /* the order of the samples that the workers shard */
  uint32_t content_parts; /* with DPWA_STREAM, 0 makes the summary say that the coverage is unknown */
  uint32_t content;       /* the first items of that stream */
  uint32_t frozen_parts;
  uint32_t frozen;        /* the tensors that are neither trained nor averaged */
} dpwa_hashes;

/* FROZEN_WEIGHTS: 64 consecutive elements of a matrix, which may differ by their rounding and the quantization_error.
 * BATCH: the samples of a step, and its batches. It may differ, and then excuses a LEARNING_RATE or a WEIGHT_DECAY that differs by
 * at most twice its ratio. */
enum dpwa_fingerprint_kind { DPWA_FROZEN_WEIGHTS, DPWA_LEARNING_RATE, DPWA_SETTING, DPWA_BATCH, DPWA_WEIGHT_DECAY };

/* A sample of something that defines an experiment. Workers compare those with the same kind and name. */
typedef struct dpwa_fingerprint {
  int32_t kind;  /* a dpwa_fingerprint_kind */
  int32_t count; /* of the values, at most 64 */
  const char *name;
  const float *values;
  float quantization_error; /* of FROZEN_WEIGHTS, relative to their norm; otherwise, 0 */
} dpwa_fingerprint;

/* One field of a few samples of the data that the workers shard, such as their labels. Workers compare those with the same name. */
typedef struct dpwa_field {
  int32_t is_numeric;     /* 1 for measurements such as pixels, which may differ slightly; 0 for tokens, words and classes */
  int32_t samples;        /* at most 64 */
  const char *name;
  const int32_t *lengths; /* the number of elements in each sample */
  const float *elements;  /* those of all samples, one after the other */
} dpwa_field;

/* A complete checkpoint on the disk. */
typedef struct dpwa_checkpoint {
  const char *name;  /* of its file or folder */
  const char *state; /* from dpwa_save; empty if it has none */
  int64_t steps;     /* orders the checkpoints without a state */
  double written_at; /* in seconds since 1970 */
} dpwa_checkpoint;

/* With STALE_AVERAGES, a model has arrived whose moving averages are older than its weights. */
enum dpwa_received { DPWA_NO_MODEL, DPWA_WHOLE_MODEL, DPWA_STALE_AVERAGES };

/* SCHEDULES: the learning rates that cannot be computed from the progress. HISTORY: the log, and the state of callbacks. */
enum dpwa_part { DPWA_SCHEDULES, DPWA_HISTORY };

enum dpwa_task { DPWA_CREATE, DPWA_TRAIN, DPWA_EVALUATE };

/* A period in which a simulated worker does not run, in seconds. The end may be infinite. */
typedef struct dpwa_outage {
  int32_t rank;
  int32_t is_pause; /* 1: its process is suspended; 0: it is killed, and a new one starts at the end */
  double start;
  double end;
} dpwa_outage;

/* A measurement of all running workers in a simulation. */
typedef struct dpwa_point {
  double time;               /* in seconds of virtual time */
  int64_t steps;             /* the steps of all workers */
  double loss;               /* the mean since the previous point */
  double evaluation;         /* the mean over the workers */
  double consensus_distance; /* the root mean square of the models' distances from their average */
  int64_t bytes_sent;
} dpwa_point;

/* The settings of dpwa_simulate, and the arguments of its callback. Times are in seconds. */
typedef struct dpwa_simulation {
  int32_t workers;
  int32_t points;             /* the measurements after the one at the start */
  int32_t seed;
  int32_t gpu;                /* 1 to exchange the weights in the background, with the delay of a GPU */
  double duration;
  double step_time;
  double bytes_per_second;    /* each worker's link in each direction; 0: unlimited */
  double latency;
  double message_loss;        /* a probability */
  const double *speeds;       /* the relative speeds of the first workers */
  const dpwa_outage *outages;
  int32_t speed_count;
  int32_t outage_count;
  const char *config;         /* YAML settings without workers, or NULL */
  const char *method;         /* a built-in method, "all-reduce" or "alone"; with custom_method, the name in warnings */
  dpwa_method *custom_method; /* a method of your own, or NULL */
  void (*call)(struct dpwa_simulation *simulation);
  int32_t task;               /* set by the library: a dpwa_task */
  int32_t rank;               /* set by the library */
  int32_t world_size;         /* set by the library */
  int32_t answer;             /* set it to DPWA_DONE in the callback; otherwise, the simulation ends with DPWA_STATE */
  double progress;            /* set by the library: the fraction of the duration that has passed */
  double value;               /* set it to the loss with DPWA_TRAIN, and to the result with DPWA_EVALUATE */
  const dpwa_tensor *tensors; /* set it with DPWA_CREATE: the tensors to average, all of a floating-point type */
  const dpwa_memory *memory;  /* set it with DPWA_CREATE: their memory, which must stay valid until dpwa_simulate returns */
  int32_t count;              /* set it with DPWA_CREATE: their number */
  int32_t optimizer;          /* set it with DPWA_CREATE: a dpwa_optimizer */
  int32_t ddp_ranks;          /* set it with DPWA_CREATE: the steps of any workers that make one step of the recipe */
  int64_t own_data_size;      /* set it with DPWA_CREATE: the size of the worker's own dataset, or 0 if the workers share one */
  dpwa_slope slope;           /* set it with DPWA_CREATE and DPWA_TRAIN */
  dpwa_scale scale;           /* set by the library with DPWA_TRAIN */
} dpwa_simulation;

/* Returns the DPWA_ABI of the library. */
int32_t dpwa_abi(void);

/* Returns the message of the last error on this thread. */
const char *dpwa_error(void);

/* Returns a table in which table[fd] is 1 while fd is a socket of the library. The table stays valid.
 * If your program forks, call this before dpwa_open. In the child (pthread_atfork), close each of these sockets and set
 * its entry to 0. Otherwise, the child keeps the port and the connections open after the worker is killed. */
int32_t dpwa_sockets(uint8_t **table, int32_t *count);

/* Returns the rank, world size and local rank of this worker, without connecting to other workers. Only the name,
 * config and environment options are read. */
int32_t dpwa_worker_info(const dpwa_options *options, int32_t *rank, int32_t *world_size, int32_t *local_rank);

/* Returns the values of DPWA_SCALE_LR and the other variables for a training's options, as a JSON object by the names of Python's
 * arguments, with null for those that are not set. Use them for the options that the program omits. Only the environment is read. */
int32_t dpwa_environment_options(const dpwa_options *options, const char **json);

/* Takes a rank in the run of a token, for a process without a launcher. If token is NULL, it starts a run of that many workers, and
 * sets invitation to its token as soon as that is known. The address and the name of the run may be NULL. It returns DPWA_PENDING
 * while it waits: up to that many seconds for a rank, and again for the other workers. Then variables has the lines NAME=VALUE that
 * dpwa_open needs in its environment. Only the environment option is read.
 * A process has one rank, which a call with other arguments replaces. Call this function and the next from one thread at a time. */
int32_t dpwa_take_rank(const dpwa_options *options, const char *token, int32_t workers, const char *address, const char *run,
                       double wait, const char **invitation, const char **variables);

/* Gives up that rank, if there is one. Call it after dpwa_close. */
int32_t dpwa_release_rank(void);

/* Reads a model from a checkpoint, or from a pulled, kept or rescued file. memory[i].data must have room for tensor i in row-major order.
 * For each tensor that the file has, it fills that memory and sets memory[i].bytes. With takes_average, it reads the moving average.
 * With is_strict, a trainable parameter or a running statistic must not be missing. */
int32_t dpwa_load_weights(const char *path, const dpwa_tensor *tensors, int32_t count, int32_t takes_average, int32_t is_strict,
                          dpwa_memory *memory);

/* Creates a worker and connects it to its peers. Sets uses[i] to the dpwa_use of each tensor. */
int32_t dpwa_open(const dpwa_options *options, const dpwa_tensor *tensors, int32_t count, uint8_t *uses, int64_t *worker);

/* Sets *is_accepted to 1 if the include and exclude patterns select a name, such as that of a tensor added later. */
int32_t dpwa_accepts(int64_t worker, const char *name, int32_t *is_accepted);

/* Reports that the actions of a ticket, and of all earlier tickets, have completed. It validates and publishes the data
 * that they read, which takes time, so do not call it on the training thread. */
int32_t dpwa_arrived(int64_t worker, int64_t ticket);

/* Disconnects from the other workers and frees the worker. Takes a few seconds at most. */
int32_t dpwa_close(int64_t worker);

/* Starts a step, and starts an exchange with a peer in the background. The first call may copy a peer's model.
 * loss: the loss of the previous batch, or 0. */
int32_t dpwa_update_send(int64_t worker, double loss);

/* Ends a step, and averages the tensors in place. Call it after the optimizer step. */
int32_t dpwa_update_wait(int64_t worker, double loss, dpwa_result *result);

/* Reports that you have set the weights. Call it after dpwa_open and whenever you load other weights. Before the first
 * step, it records the initial weights, to warn if they differ between workers. Later, it prevents the load from being
 * treated as a training step. It never modifies the tensors. */
int32_t dpwa_weights_loaded(int64_t worker);

/* Checks all tensors, and recovers from a NaN or an infinity at once. Call it before you save a checkpoint, because steps
 * can find such a value a few steps late. It loads the whole model, so skip it if you know that the tensors are finite. */
int32_t dpwa_restore_if_not_finite(int64_t worker);

/* If the program has swapped other weights in since the last step, as for an evaluation, restores the published ones. Call
 * it before the final merge if a signal has interrupted the program.
 * is_safe: receives 0 if the method cannot do that now. Then merge only after the next step. */
int32_t dpwa_undo_changes(int64_t worker, int32_t *is_safe);

/* Declares the plan of the run. If you resume, call dpwa_load first. After a final merge, it starts a new run. */
int32_t dpwa_begin_plan(int64_t worker, const dpwa_plan *plan);

/* Ends a step as dpwa_update_wait does and, if the run continues, starts the next one as dpwa_update_send does. It is for
 * loops that prefetch their batches with dpwa_draw. Call it once before the first step and then after each step. */
int32_t dpwa_step(int64_t worker, dpwa_step_state *step);

/* Replaces this worker's hashes. The workers warn if they train on the same batches, or differ in frozen tensors. */
int32_t dpwa_describe_data(int64_t worker, const dpwa_hashes *hashes);

/* Sets whether the status shows that your program is evaluating. The end of a step resets that. */
int32_t dpwa_set_evaluating(int64_t worker, int32_t is_evaluating);

/* Sets the evaluation that the status shows: your program's step, and its first 16 metrics. */
int32_t dpwa_report_evaluation(int64_t worker, int64_t step, const dpwa_metric *metrics, int32_t count);

/* Computes the pace of a schedule from its interval, or from a declared length that fits the run.
 * interval: a single process steps it after 0: each step, 1: each batch, 2: each epoch; -1: not stated.
 * declared: the number of steps after which it ends; 0 if its settings have none.
 * steps, epochs: the planned steps of each worker, and the planned epochs; 0 if unknown.
 * stretch: the steps of a single process for each global step.
 * accumulation: the batches in a step.
 * rate: receives its steps for each epoch (if *is_by_epoch is 1) or each global step; 0 if that is unclear. */
int32_t dpwa_schedule_pace(int32_t interval, double declared, double steps, double epochs, double stretch, int32_t accumulation,
                           int32_t *is_by_epoch, double *rate);

/* The number of rates that is enough for dpwa_schedule_end. */
#define DPWA_SCHEDULE_SAMPLES 500

/* Finds a learning-rate schedule that ends long before its run.
 * declared: the fraction of the run at which its settings end its decay; 0 if they do not.
 * rates: for a schedule without that, its rates at equal distances, from the start of the run to the end.
 * end: receives the fraction at which it ends, if that deserves a warning; otherwise, -1. */
int32_t dpwa_schedule_end(double declared, const double *rates, int32_t count, double *end);

/* Replaces the two betas of Adam with those for the next step. */
int32_t dpwa_scale_betas(const dpwa_scale *scale, double *betas);

/* Replaces this worker's fingerprints, of which 64 are used. Call it before the worker enters the run. */
int32_t dpwa_set_fingerprints(int64_t worker, const dpwa_fingerprint *fingerprints, int32_t count);

/* Replaces the fields of this worker's samples, of which 16 are used. Call it before the worker enters the run, which refuses other
 * data. Leave out the fields that differ between two local reads. */
int32_t dpwa_set_samples(int64_t worker, const dpwa_field *fields, int32_t count);

/* Sets *is_found to 1 if a run is under way that would admit the model and the fingerprints as they are now. It may be pending. */
int32_t dpwa_find_run(int64_t worker, int32_t *is_found);

/* Copies the model of a run that is under way, as the first step otherwise does, and returns a dpwa_received. It may be pending. */
int32_t dpwa_enter(int64_t worker, int32_t *received);

/* Sets a dpwa_part of your program's state, as text of up to 2^20 characters in a format of your choice. A worker that
 * joins the run gets it. Call it before the first step, and whenever the state has changed. */
int32_t dpwa_publish_state(int64_t worker, int32_t part, const char *state);

/* Returns, once, the part that has arrived with a model; otherwise, NULL. */
int32_t dpwa_take_state(int64_t worker, int32_t part, const char **state);

/* Gossips what the next main process must know about the checkpoints, as at most 4096 ASCII characters. progress is the position
 * of the last checkpoint, from 0 to 1. All workers keep the text with the greatest progress, and of those the latest. */
int32_t dpwa_publish_main_state(int64_t worker, double progress, const char *text);

/* Returns that text, or NULL if no worker has published one in this run. */
int32_t dpwa_read_main_state(int64_t worker, const char **text);

/* Returns the progress of the run, as of the last call to dpwa_next_batch, dpwa_step or dpwa_final_merge. */
int32_t dpwa_progress(int64_t worker, dpwa_position *position);

/* Chooses the next count samples, without blocking. Their positions count across all epochs. A worker without
 * peers gets fewer at the end of an epoch. If no unread samples are left, some are repeated, except in a stream, where
 * you fill the batch with items that you have at hand. */
int32_t dpwa_draw(int64_t worker, int64_t *positions, int32_t count, dpwa_batch *batch);

/* Reports that the shard of the last batch, whose shard_length was -1, ended after length items and before one of the
 * batch's positions. The batch is taken back, so draw another one. */
int32_t dpwa_shard_ended(int64_t worker, int64_t length);

/* Replaces positions with indices in a dataset of this size, which is shuffled in each epoch. It needs no memory. */
int32_t dpwa_shuffle(int64_t samples, int64_t seed, int64_t *positions, int32_t count);

/* Counts the oldest `consumed` batches towards the current step, and discards those that were drawn after them, so that
 * their samples are drawn again. With including_consumed, it also discards those of the current step, for example after a
 * pass that only evaluated the model. */
int32_t dpwa_discard(int64_t worker, int32_t consumed, int32_t including_consumed);

/* Records that the current step does not train on some of its consumed samples, so that they count as unread. A negative
 * number takes that back, in the step that trains on them after all. With is_held, a complete run continues until then. */
int32_t dpwa_skip(int64_t worker, int32_t samples, int32_t is_held);

/* Chooses the batch for the next step, and writes its shuffled indices, which are the same as in .NET. There must be room
 * for the plan's batch. A plan without samples gets the single index 0. Sets *count to the number of indices, which is 0
 * once the run is complete or has been stopped. The first call may copy a peer's model. */
int32_t dpwa_next_batch(int64_t worker, int64_t *indices, int32_t *count);

/* Stops the run for all workers and marks it as complete, as for early stopping. The reason appears in their summaries and may be NULL. */
int32_t dpwa_stop(int64_t worker, const char *reason);

/* Like dpwa_stop, but for a time limit: the run is not complete. A later job that loads one of its checkpoints continues it. For any other
 * job of the same run, dpwa_enter fails. */
int32_t dpwa_suspend(int64_t worker, const char *reason);

/* Sets the tensors to the final model of the run. Each worker calls it once, after its last step. It does not stop the
 * other workers.
 * wait: the maximum time to wait for workers that are still training, in seconds. A negative value means ten minutes if
 *   the plan is complete or was stopped, no limit if it is incomplete, and the time that one exchange may take if there
 *   is no plan.
 * is_leaving: 1 if this worker must shut down. It then returns without the final model if others are still training
 *   after two seconds.
 * merge: receives a handle for the functions below. It stays valid after dpwa_close, until dpwa_free_merge. */
int32_t dpwa_final_merge(int64_t worker, double wait, int32_t is_leaving, int64_t *merge);

/* Returns the result of a merge as JSON, without blocking. "merged" is the number of other workers in the average,
 * "missing" lists the workers that are not in it, "saves" is true in the one worker that saves the model,
 * "has_final_model" is false in a worker that has kept its own weights, "has_stale_averages" is true if its moving averages
 * must make up for a pause, "needs_live_model" is true if dpwa_keep_final_model has work to do,
 * and "summary" has the statistics of the run, with a readable report in "text". If "has_missed_end" is true, the run has
 * ended without this worker, whose model may be untrained: close the worker, and exit with 0. */
int32_t dpwa_merge_result(int64_t merge, const char **json);

/* Begins a save of the final model. Every worker makes the same saves, which are told apart by the file name in path.
 * Call dpwa_await_saver next. */
int32_t dpwa_begin_save(int64_t merge, const char *path);

/* Waits until another worker has confirmed the save (*is_due is 0), or until this worker must write it (1). That is
 * the case at once in the elected worker, and in the next one if that fails, exits or takes more than ten minutes. */
int32_t dpwa_await_saver(int64_t merge, int32_t *is_due);

/* Call it before a save that is due if "has_final_model" is false. The worker then computes the final model in place of
 * the one that has failed, and writes it to the tensors, unless you have changed them since dpwa_final_merge. */
int32_t dpwa_take_final_model(int64_t worker);

/* Lets only the saver run the rest of the program. Call it in every worker, directly after dpwa_final_merge. The others
 * wait as long as the saver lives. *exit_code is -1 in the saver, in a worker that replaces it, and in those that follow it
 * into another run: call dpwa_take_final_model, and go on. Otherwise, close the worker and exit with that code. */
int32_t dpwa_stand_by(int64_t merge, int32_t *exit_code);

/* Tells the workers that stand by that the saver's program has ended (0) or begins another run (1). A saver that closes
 * without this call counts as lost. It does nothing in other workers. */
int32_t dpwa_release_standbys(int64_t worker, int32_t trains_again);

/* Makes the saver's tensors the final model that a relay keeps. After dpwa_stand_by, or in a saver that has not started the run, it also
 * writes them to a rescue file, which dpwa_confirm_save deletes. Call it when the training ends and before each save, if the merge has
 * "needs_live_model". It does nothing in other workers. */
int32_t dpwa_keep_final_model(int64_t worker);

/* Waits while peers still need this worker for the final model. dpwa_close does that without a limit, unless you have
 * called this function since the merge. */
int32_t dpwa_linger(int64_t worker);

/* Returns a temporary path next to path, to which you write the model first. */
int32_t dpwa_temporary_path(int64_t merge, const char *path, const char **temporary);

/* Tells the other workers that the write has succeeded. Nothing else counts as saved. If written is not NULL, that file or
 * directory is first moved to path, or next to it if path may hold a better model from this run. Returns where it is.
 * A worker that follows the saver out of dpwa_stand_by may call it too, which only moves its copy to path. */
int32_t dpwa_confirm_save(int64_t merge, const char *path, const char *written, const char **chosen);

/* Tells the other workers that the write has failed, so that the next one takes over. */
int32_t dpwa_fail_save(int64_t merge);

/* Frees the result of a merge. */
void dpwa_free_merge(int64_t merge);

/* Returns the worker's state, which belongs in the same checkpoint as the model. */
int32_t dpwa_save(int64_t worker, const char **state);

/* Restores a state from dpwa_save into a new worker. A worker that has started training keeps its own state. */
int32_t dpwa_load(int64_t worker, const char *state);

/* Reports a complete checkpoint that lies beside the loaded one. Call it between dpwa_load and dpwa_enter. If the user has passed over a
 * newer one, dpwa_enter fails instead of taking the relay's model. Report the loaded one itself too. Without any call, a rollback
 * cannot be detected, so dpwa_enter warns whenever it replaces the loaded weights. */
int32_t dpwa_compare_checkpoints(int64_t worker, const dpwa_checkpoint *loaded, const dpwa_checkpoint *other);

/* Returns the status of the worker and of its peers as JSON. */
int32_t dpwa_status(int64_t worker, const char **json);

/* Returns the names of all workers in rank order, one per line. Call it from a method's callback. */
int32_t dpwa_block_names(const char **names);

/* Copies the anchor of a method's current block: the worker's copy of the model that late joiners get. */
int32_t dpwa_block_anchor(float *values, int32_t count);

/* Sets the anchor of the current block. */
int32_t dpwa_block_set_anchor(const float *values, int32_t count);

/* Queues x += change for the weights of the current block. */
int32_t dpwa_block_add(const float *change, int32_t count);

/* Queues x[indices[i]] = scale * x[indices[i]] + offsets[i] for the weights of the current block. scale is from 0 to 1. */
int32_t dpwa_block_update(const int32_t *indices, float scale, const float *offsets, int32_t count);

/* Sends a message of up to 64 KiB about the current block. recipients is a dpwa_recipients, and peer is used only with
 * DPWA_TO_NAMED. Sets *is_sent to 0 if there is no such peer. */
int32_t dpwa_block_send(int32_t recipients, const char *peer, const void *message, int32_t length, int32_t *is_sent);

/* Sets *is_outlier to 1 if the largest change that a peer proposes is far larger than usual for the current block's tensor. */
int32_t dpwa_block_is_outlier(float change, int32_t *is_outlier);

/* Trains a model with one method in virtual time, on your thread. The callback creates the model of a rank, trains it on
 * one batch, or evaluates it. Writes simulation->points + 2 points: the start, each measurement, and the final merge. */
int32_t dpwa_simulate(dpwa_simulation *simulation, dpwa_point *points);

/* Returns the next log message from any worker in this process, or NULL if there is none. The last 1000 messages are
 * kept. Three fields precede the text, each followed by a space:
 * - The level: 10 (debug), 20 (information), 30 (warning) or 40 (error). Show all but the debug messages by default.
 * - The id of the event.
 * - The name of the event, such as PeerFailed. */
const char *dpwa_log(void);

#ifdef __cplusplus
}
#endif
#endif
