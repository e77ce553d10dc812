mod first;
mod machines;
mod net;
mod sim;
mod sync;
mod tools;
mod v0_2_0;
mod v0_3_0;
