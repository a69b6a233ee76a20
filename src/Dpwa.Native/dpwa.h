/* Dpwa: training with several workers that average their models with random peers in the background.
 * The C interface, version 6.
 *
 * Call dpwa_open and dpwa_weights_loaded. Then call dpwa_update_send before each batch and dpwa_update_wait after it.
 *
 * - Functions return DPWA_OK or an error; dpwa_error() describes it. Incorrect use is an error, never a crash.
 * - A worker is identified by a number, not a pointer, so using a closed worker is an error too.
 * - Texts are UTF-8. Texts that a function returns are valid until the same thread calls the next function
 *   (dpwa_error and dpwa_log do not count).
 * - Use a worker from one thread at a time. The library calls back only if you use dpwa_set_staging.
 * - On Linux, its garbage collector needs the handler of SIGRTMIN: do not reset it.
 * - After fork(), do not call any function in the child: it has none of the library's threads. See dpwa_sockets.
 * - Set the member `size` of each structure to its sizeof. Later versions only add members at the end.
 */
#ifndef DPWA_H
#define DPWA_H
#include <stdint.h>
#ifdef __cplusplus
extern "C" {
#endif

#define DPWA_ABI 8

enum dpwa_status {
  DPWA_OK = 0,
  DPWA_PENDING = 1,       /* not finished within max_wait_ms: call the same function again */
  DPWA_TENSORS = 2,       /* nothing was done: call the function again with the tensors; never with a staging callback */
  DPWA_CONFIGURATION = 3, /* the configuration or a filter is invalid: one line for each error */
  DPWA_ADDRESS = 4,       /* the worker cannot listen on its address; a retry may help */
  DPWA_ARGUMENT = 5,      /* an argument is invalid, or the size of a tensor has changed */
  DPWA_STATE = 6,         /* not possible now: the worker is closed or in use, has already started to train,
                             or its staging callback has failed */
  DPWA_INTERNAL = 7       /* a bug in the library; please report it */
};

enum dpwa_kind {
  DPWA_PARAMETER = 1,
  DPWA_STATISTIC = 2, /* such as BatchNorm's mean */
  DPWA_FOREIGN = 3,   /* a tensor that the optimizer trains outside of the model; listed only to warn of master weights */
  DPWA_BUFFER = 4     /* a statistic if it is called running_mean or running_var, or if an include pattern that does not end
                         with * matches it; otherwise skipped, and named in the log */
};

enum dpwa_use {
  DPWA_OWN = 0,       /* not exchanged */
  DPWA_EXCHANGED = 1,
  DPWA_FROZEN = 2     /* not exchanged, only because it is frozen: warn the user if it changes */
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
  DPWA_DIVIDED = 1,  /* all workers have the same data set, and divide it */
  DPWA_OWN_DATA = 2, /* each worker has its own data set, of any size; the plan must count epochs */
  DPWA_COUNTED = 3   /* you choose the samples, as from a stream; the plan only counts them */
};

enum dpwa_unit {
  DPWA_STEPS = 0, /* of each worker on average, at the batch size of the first one */
  DPWA_EPOCHS = 1
};

/* A tensor of the model. All workers need the same names, shapes and types in the same order. */
typedef struct dpwa_tensor {
  uint32_t size;
  int32_t kind;           /* dpwa_kind */
  const char *name;
  const char *type;       /* float32, float64, float16 or bfloat16; integers are skipped */
  const int64_t *shape;
  const int64_t *strides; /* in elements; NULL: row-major */
  int32_t rank;
  int32_t is_frozen;      /* 1: it is not trained, so it is skipped unless include_frozen is set */
  const void *data;       /* finds tensors that share memory; NULL if unknown */
  const char *problem;    /* why it cannot be exchanged, such as "is sparse": an error if it is selected; usually NULL */
  const char *optimizer;  /* the optimizer that trains it, by its name in torch.optim, such as "AdamW"; NULL if none */
  const char *optimizer_options; /* those that are true or not 0, one a line: momentum, amsgrad and centered matter */
} dpwa_tensor;

typedef struct dpwa_options {
  uint32_t size;
  int32_t include_frozen;
  const char *name;    /* the worker; NULL: found by DPWA_NAME, Slurm, mpirun, torchrun or Kubernetes */
  const char *config;  /* the path of a YAML file, or YAML if it has a line break; NULL: DPWA_CONFIG or dpwa.yaml */
  const char *include; /* patterns for the names of tensors, one a line, such as "encoder.*"; NULL: all */
  const char *exclude; /* the same, for tensors to leave out */
  const char *const *environment; /* "NAME=value" entries up to a NULL, which the library sees instead of the process's own.
                                     NULL: it reads the process's own, also on its threads, so do not call setenv afterwards */
  int32_t starts_from_first;      /* 1: `bootstrap: first` instead of `bootstrap: peer` */
  int32_t ranks;                  /* the processes or GPUs that compute each step of this worker together; 0 means 1 */
} dpwa_options;

/* The row-major elements of a tensor in host memory. data is NULL for optimizer state that does not exist at the moment,
 * which must hold for all state of a parameter or for none. */
typedef struct dpwa_memory {
  void *data;
  int64_t bytes;
} dpwa_memory;

enum dpwa_request { DPWA_LOAD, DPWA_STORE, DPWA_SYNCHRONIZE, DPWA_QUEUE };
enum dpwa_answer { DPWA_DONE = 1, DPWA_REFUSED };

/* For a range x of the device and its values b in a host buffer. */
enum dpwa_action {
  DPWA_READ,           /* b = x */
  DPWA_ADD,            /* x += b */
  DPWA_ADD_TO_VARIANCE /* x += max(b, -x / 2) */
};

#define DPWA_BUFFERS 5

/* Consecutive whole elements of a tensor, in row-major order. */
typedef struct dpwa_range {
  int64_t tensor; /* an index into the tensors of dpwa_staging */
  int64_t start;  /* in bytes */
  int64_t bytes;
  int64_t action; /* this and the next two only with DPWA_QUEUE: a dpwa_action */
  int64_t buffer; /* an index into the buffers of dpwa_staging */
  int64_t offset; /* in that buffer, in bytes; a multiple of the element size */
} dpwa_range;

/* Provides the parts of the tensors that a call needs; see dpwa_set_staging. */
typedef struct dpwa_staging {
  uint32_t size;
  int32_t count;
  dpwa_memory *tensors;     /* an entry for each tensor, in the order that dpwa_open describes */
  void (*copy)(struct dpwa_staging *staging);
  void *context;            /* yours */
  const dpwa_range *ranges; /* set by the library for each callback; to load and to store, ascending and without overlaps */
  int32_t range_count;      /* set by the library */
  int32_t request;          /* set by the library: a dpwa_request */
  int32_t answer;           /* set it to a dpwa_answer in the callback; otherwise, the call fails with DPWA_STATE */
  int32_t wants_buffers;    /* set by the library: 0 if the configuration rules out asynchronous staging */
  int64_t buffer_bytes;     /* the size of each buffer; 0 for synchronous staging */
  void **buffers;           /* DPWA_BUFFERS buffers in page-locked memory, or NULL */
  int64_t ticket;           /* set by the library with DPWA_QUEUE */
} dpwa_staging;

typedef struct dpwa_result {
  uint32_t size;
  int32_t outcome;            /* dpwa_outcome; the tensors may have changed with any outcome */
  int32_t model_was_replaced; /* 1: the model was not finite and was replaced with the shared state of the workers.
                                 Reset the optimizer unless its state is exchanged. */
  int32_t reserved;
  double factor;              /* x = (1 - factor) * x + factor * peer */
  double clock;               /* of this worker: the number of steps, averaged like the model */
  double peer_clock;
  double peer_loss;
  double waited;              /* how long the training was blocked, in seconds */
  int64_t bytes;              /* received */
  const char *peer;           /* NULL if none was asked */
  const char *reason;         /* why nothing was averaged; may be NULL */
} dpwa_result;

/* The training that a worker asks for. Workers that differ in data, unit, length, or the size of divided data refuse each other. */
typedef struct dpwa_plan {
  uint32_t size;
  int32_t data;      /* dpwa_data */
  int32_t unit;      /* dpwa_unit */
  int32_t samples;   /* the size of the data set that this worker sees; may be 0 for counted steps */
  int32_t batch;     /* the samples in one step of this worker, including gradient accumulation */
  int32_t prefetch;  /* the number of steps for which you draw batches ahead */
  double length;     /* the number of steps or epochs; may be fractional */
  double steps_done; /* the steps per worker in a checkpoint that has no state of dpwa_save; usually 0 */
  int64_t seed;      /* of the order of the samples; that of the first worker applies */
} dpwa_plan;

typedef struct dpwa_position {
  uint32_t size;
  int32_t is_ending; /* 1: a worker has stopped the run, or the others have completed it */
  double clock;      /* the mean of the workers' steps */
  double progress;   /* the part of the plan that the model contains, from 0 to 1; negative without a plan */
  double step;       /* progress * steps, for the learning rate; without a plan, the clock */
  int64_t steps;     /* the planned steps of each worker; 0 without a plan */
} dpwa_position;

typedef struct dpwa_step_state {
  uint32_t size;
  int32_t consumed;     /* set by you: the drawn batches that the step has trained on; the library resets it to 0 */
  int32_t counted;      /* set by you: with a counted plan, the samples of the step; the library resets it to 0 */
  int32_t continues;    /* as from dpwa_continues */
  int32_t is_main;      /* 1: this worker has the lowest rank of those that train, so it should write the checkpoints */
  int32_t has_messages; /* 1: call dpwa_log */
  double loss;          /* set by you */
  double clock;         /* this and the next two as in dpwa_position, before the next step is counted */
  double progress;
  int64_t steps;
  double relative_size; /* the ranks of this worker divided by the mean of all workers heard of in this run; 1 among equals.
                           Multiply Adam's learning rate by its square root, so that a larger worker counts for more */
} dpwa_step_state;

typedef struct dpwa_batch {
  uint32_t size;
  int32_t count;         /* set by the library: the number of positions */
  int64_t *positions;    /* your buffer. Position p is number p % samples in the order of the epoch p / samples. */
  int64_t seed;          /* set by the library: derive the order of each epoch from it, so that all workers have the same */
  int32_t founder_batch; /* set by the library: the batch of the first worker, for an order that depends on the batch size */
  int32_t reserved;
} dpwa_batch;

/* Returns the DPWA_ABI of the library. */
int32_t dpwa_abi(void);

/* Describes the last failure on this thread. */
const char *dpwa_error(void);

/* For programs that fork. Returns a table that stays valid, in which table[fd] is 1 while fd is a socket of the library.
 * Call it before dpwa_open. In the child (pthread_atfork), close each of them and set its byte to 0. Otherwise, the child
 * keeps the port and the connections of a worker that is killed. */
int32_t dpwa_sockets(uint8_t **table, int32_t *count);

/* Returns the position of this worker from 0, the number of workers, and its position on this machine, without joining.
 * It reads only name, config and environment of the options. */
int32_t dpwa_worker_info(const dpwa_options *options, int32_t *rank, int32_t *world_size, int32_t *local_rank);

/* Joins the cluster. uses[i] becomes the dpwa_use of each tensor. Pass to the functions below exactly the exchanged
 * ones, in order, followed by those of dpwa_optimizer_state. */
int32_t dpwa_open(const dpwa_options *options, const dpwa_tensor *tensors, int32_t count, uint8_t *uses, int64_t *worker);

/* Describes the exchanged optimizer state, for index 0, 1, ... until *key is NULL. key is as in PyTorch, such as "exp_avg";
 * parameter is an index into the tensors of dpwa_open. If is_number is 1, as for "step", it is one float32; otherwise, it
 * has the shape and the type of its parameter. */
int32_t dpwa_optimizer_state(int64_t worker, int32_t index, int32_t *parameter, const char **key, int32_t *is_number);

/* Returns 1 in is_accepted if the include and exclude patterns accept a name, such as that of a tensor that was added later. */
int32_t dpwa_accepts(int64_t worker, const char *name, int32_t *is_accepted);

/* Sets a callback for tensors on a device, so that you copy only the ranges that a call needs. Then pass NULL as the
 * tensors of the functions below. They call staging->copy on your thread, any number of times:
 * - DPWA_LOAD: set the entries of staging->tensors that the ranges name, each to memory for the whole tensor, and copy the
 *   ranges there. The memory must stay valid until the function returns. The library touches nothing outside of the ranges.
 * - DPWA_STORE: copy the ranges back. The last load has covered them.
 * - DPWA_SYNCHRONIZE: wait until the device has finished all its work. For asynchronous staging, set the buffers here. They
 *   must stay the same until dpwa_close has returned, also if you set buffer_bytes to 0 for a while.
 * - DPWA_QUEUE, only if there are buffers: queue the actions in their order behind the step, without waiting, and let another
 *   thread call dpwa_arrived when they have ended. All reads have one buffer. Or answer DPWA_REFUSED, and queue none.
 *   Do not queue more than one step ahead of the device: wait for the last ticket before you call the library.
 * In the callback, functions that take tensors, dpwa_load, dpwa_set_staging and dpwa_close fail for this worker, and
 * dpwa_save writes the state from before the call.
 * The structure and its tensors must live until you close the worker or set another one. NULL removes the callback. */
int32_t dpwa_set_staging(int64_t worker, dpwa_staging *staging);

/* Says that the actions of a ticket and of all earlier ones have ended. It checks and publishes what they have read, so do not
 * call it on the training thread. */
int32_t dpwa_arrived(int64_t worker, int64_t ticket);

/* Leaves the cluster. Takes a few seconds at most. */
int32_t dpwa_close(int64_t worker);

/* Starts a step and an exchange with a peer in the background. Pass the last loss, or 0.
 * tensors may be NULL: the staging callback then provides them. Without one, DPWA_TENSORS says that they are needed.
 * max_wait_ms: with `bootstrap: peer` the first call copies a peer's model; negative: no limit. */
int32_t dpwa_update_send(int64_t worker, const dpwa_memory *tensors, int32_t count, double loss, int32_t max_wait_ms);

/* Ends a step: averages the tensors in place. Call it after the optimizer's step. tensors may be NULL, as above. */
int32_t dpwa_update_wait(int64_t worker, const dpwa_memory *tensors, int32_t count, double loss, int32_t max_wait_ms, dpwa_result *result);

/* Says that the program has set the weights: call it after dpwa_open, and whenever you load others. Before the first step,
 * it notes the initial weights, to warn if those of the workers differ. Later, it keeps the load from being taken for a
 * step. It never changes the tensors. They may be NULL, as above. */
int32_t dpwa_weights_loaded(int64_t worker, const dpwa_memory *tensors, int32_t count);

/* Counts training samples, so that commands such as `dpwa status` show samples per second. Pass the batch size in each
 * step. */
int32_t dpwa_add_samples(int64_t worker, int64_t samples);

/* Returns the number of samples for this worker's next batch: the usual one, or less in a slow worker if the workers' data differ. */
int32_t dpwa_batch_size(int64_t worker, int32_t usual, int32_t *size);

/* Declares the plan of a loop. Call it after dpwa_load. After a final merge, it begins a new run. */
int32_t dpwa_begin_plan(int64_t worker, const dpwa_plan *plan);

/* Returns 1 in continues until the model contains all samples of the plan, or a worker has stopped the run. Call it before each
 * step. The first call may copy a peer's model; tensors may be NULL, as above. */
int32_t dpwa_continues(int64_t worker, const dpwa_memory *tensors, int32_t count, int32_t max_wait_ms, int32_t *continues);

/* Does all that a loop needs between two steps: dpwa_consume, dpwa_update_wait, dpwa_continues, and dpwa_update_send if the
 * loop continues. Call it once before the first step, and after each one. It needs the tensors or a staging callback. */
int32_t dpwa_step(int64_t worker, const dpwa_memory *tensors, int32_t count, int32_t max_wait_ms, dpwa_step_state *step);

/* Lets the workers compare hashes of their data, and warn if the inputs of their first steps are equal, or if the order of
 * the samples that they divide is not. Pass 0 for what is unknown. */
int32_t dpwa_describe_data(int64_t worker, uint32_t first_batches, uint32_t order);

/* Returns the progress of all workers, as of the last dpwa_continues. */
int32_t dpwa_progress(int64_t worker, dpwa_position *position);

/* Chooses the next count samples, without waiting. A worker without peers gets fewer at the end of an epoch. If none are left, it
 * repeats others. The buffer of the batch needs room for count positions. With a counted plan, batch may be NULL. */
int32_t dpwa_draw(int64_t worker, int32_t count, dpwa_batch *batch);

/* Says that the present step trains on the oldest batch that has been drawn. The next dpwa_update_wait enters it into the ledger. */
int32_t dpwa_consume(int64_t worker);

/* Forgets the batches that have been drawn but not consumed, so that their samples are drawn again. With including_consumed, it
 * also forgets those of the present step, as after a pass that only evaluates. */
int32_t dpwa_discard(int64_t worker, int32_t including_consumed);

/* Draws and consumes the batch of one step, and writes its indices in a shuffled order, equal to that in .NET. Set *length to the
 * size of the buffer; it becomes their number. */
int32_t dpwa_next_batch(int64_t worker, int32_t *indices, int32_t *length);

/* Stops the run for all workers, for example to stop early. The reason is for their summaries, and may be NULL. */
int32_t dpwa_end_training(int64_t worker, const char *reason);

/* Sets the tensors to the final model of the run. Each worker calls it once, at the end. It does not stop the others.
 * wait: how many seconds to wait for workers that still train; negative: ten minutes if the plan is complete or was stopped, no
 * limit if it is not, and without a plan as long as an exchange may take.
 * is_leaving: 1 in a worker that was told to shut down. It leaves without the final model if others train on for two seconds.
 * merge: identifies the result for the functions below, also after dpwa_close, until dpwa_free_merge. */
int32_t dpwa_final_merge(int64_t worker, const dpwa_memory *tensors, int32_t count, double loss, double wait, int32_t is_leaving, int32_t max_wait_ms, int64_t *merge);

/* Describes a merge as JSON, without waiting. "merged" is the number of other workers in the mean, "missing" names those that are
 * not, "saves" is true in the one worker that saves the model, and "summary" is the account of the run, with its "text". */
int32_t dpwa_merge_result(int64_t merge, const char **json);

/* Waits until another worker has saved the model, or it is this worker's turn because those before it have failed; for ten minutes
 * at most. It returns at once in the saver. Call it before the next two functions. */
int32_t dpwa_await_saver(int64_t merge, int32_t max_wait_ms);

/* Returns a name beside path to write the model to first, or NULL if another worker saves. */
int32_t dpwa_temporary_path(int64_t merge, const char *path, const char **temporary);

/* Returns the file or folder of the final model, or NULL if another worker saves. It is a name beside path if that may hold a
 * better model of this run. Unless written is NULL, that file or folder is moved there. */
int32_t dpwa_save_path(int64_t merge, const char *path, const char *written, const char **chosen);

/* Tells the other workers that the model is saved, or with has_saved 0 that the next one must step in. Any thread may call it.
 * Closing the worker or training on counts as saved. */
int32_t dpwa_end_saving(int64_t merge, int32_t has_saved);

/* Frees the result of a merge. */
void dpwa_free_merge(int64_t merge);

/* Copies the model of a peer that is already training. Call it in a worker that joins late, before its first
 * dpwa_update_send. result->peer is NULL if no peer has a model. */
int32_t dpwa_bootstrap(int64_t worker, const dpwa_memory *tensors, int32_t count, int32_t max_wait_ms, dpwa_result *result);

/* Writes the worker's state, which you save together with the model. Set *length to the size of the buffer; it becomes
 * the size of the state, which varies. If that is larger, or the buffer is NULL, nothing is written: call it again. */
int32_t dpwa_save(int64_t worker, void *buffer, int64_t *length);

/* Restores a state into a new worker. A worker that has started to train keeps its own. */
int32_t dpwa_load(int64_t worker, const void *buffer, int64_t length);

/* Returns the position of this worker, from 0, and the number of workers. */
int32_t dpwa_rank(int64_t worker, int32_t *rank, int32_t *world_size);

/* Writes the indices of this worker's samples in an epoch, equal to those in .NET. Set *length to the size of the buffer;
 * it becomes their number. Pass a NULL buffer to get only the number. */
int32_t dpwa_samples(int64_t worker, int32_t samples, int64_t seed, int32_t epoch, int32_t *indices, int32_t *length);

/* Returns the state of the worker and of its peers as JSON. */
int32_t dpwa_status(int64_t worker, const char **json);

/* Returns the next log message of all workers of this process, or NULL. level is 20 (information), 30 (warning) or
 * 40 (error). event identifies the kind of message: from 100, it is a decision about the model, which users should see
 * whatever its level. Both may be NULL. The last 1000 messages are kept. */
const char *dpwa_log(int32_t *level, int32_t *event);

#ifdef __cplusplus
}
#endif
#endif
